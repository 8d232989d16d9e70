//! What the runtime's `store/sqlx_internals.rs` assumes about sqlx on MySQL and MariaDB. These tests call only sqlx.

use std::assert_matches;

use futures_util::FutureExt as _;
use servers::{Proxy, eventually};
use sqlx::mysql::MySqlTransactionManager;
use sqlx::{Connection as _, Executor as _, MySqlConnection};
use sqlx_core::transaction::TransactionManager as _;

use crate::suite::harness::World;
use crate::suite::harness::payout::{bank, credit};

#[tokio::test]
async fn begin_with_sends_only_queued_rollbacks_before_it_waits() {
    let world = bank().await;
    let mut holder = world.pool.begin().await.unwrap();
    holder.execute(credit(1)).await.unwrap();
    let proxy = Proxy::start(world.database.url()).await;
    let mut connection = MySqlConnection::connect(proxy.url()).await.unwrap();
    let mut tx = connection.begin().await.unwrap();

    let _ = proxy.take_sent_bytes();
    assert!(tx.execute(credit(1)).now_or_never().is_none());
    drop(tx);
    assert!(connection.begin_with("SELECT 'unsent'").now_or_never().is_none());

    let mut sent = Vec::new();
    eventually("the rollback is the last request", async || {
        sent.extend(proxy.take_sent_bytes());
        sent.ends_with(b"ROLLBACK")
    })
    .await;
}

#[tokio::test]
async fn each_flush_reads_one_unread_error() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    // Dropping the two levels queues rollbacks to savepoints that are gone.
    tx.begin().await.unwrap().begin().await.unwrap().execute("ROLLBACK; BEGIN").await.unwrap();
    for _ in 0..2 {
        assert_matches!(tx.flush().await, Err(sqlx::Error::Database(_)));
    }
    tx.flush().await.unwrap();
}

#[tokio::test]
async fn a_cancelled_level_is_not_counted() {
    let world = World::new().await;
    // The proxy runs on the test's only thread, so no reply can arrive during the poll that sends its request.
    let proxy = Proxy::start(world.database.url()).await;
    let mut connection = MySqlConnection::connect(proxy.url()).await.unwrap();
    let mut tx = connection.begin().await.unwrap();
    tx.execute("INSERT INTO effects VALUES ('m')").await.unwrap();
    assert!(MySqlTransactionManager::begin(&mut tx, None).now_or_never().is_none());
    tx.commit().await.unwrap();
    assert_eq!(world.effects().await, 1);
}
