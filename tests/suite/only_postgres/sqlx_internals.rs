//! What the runtime's `store/sqlx_internals.rs` assumes about sqlx on PostgreSQL. These tests call only sqlx.

use std::assert_matches;

use futures_util::FutureExt as _;
use servers::{Proxy, eventually};
use sqlx::postgres::PgTransactionManager;
use sqlx::{Connection as _, Executor as _, PgConnection};
use sqlx_core::transaction::TransactionManager as _;

use crate::suite::harness::World;
use crate::suite::harness::payout::{bank, credit, most_payments};

/// Leaves the errors of two rollbacks unread, because their savepoints are gone.
async fn leave_two_errors(connection: &mut PgConnection) {
    let mut outer = connection.begin().await.unwrap();
    let mut inner = outer.begin().await.unwrap();
    inner.execute("ROLLBACK; BEGIN").await.unwrap();
}

#[tokio::test]
async fn a_dropped_transaction_is_rolled_back_by_flush_or_ping() {
    let world = bank().await;
    let is_locked = async || world.pool.execute(crate::LOCK_ACCOUNTS_AT_ONCE).await.is_err();
    let mut connection = world.pool.acquire().await.unwrap();
    for pings in [false, true] {
        connection.begin().await.unwrap().execute(credit(1)).await.unwrap();
        assert!(is_locked().await);
        if pings { connection.ping().await } else { connection.flush().await }.unwrap();
        assert!(!is_locked().await);
    }
}

#[tokio::test]
async fn each_unread_error_fails_one_statement_or_flush() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    leave_two_errors(&mut tx).await;
    assert_eq!([tx.flush().await.is_ok(), tx.flush().await.is_ok(), tx.flush().await.is_ok()], [false, false, true]);

    tx.execute("ROLLBACK; BEGIN").await.unwrap();
    leave_two_errors(&mut tx).await;
    for is_sent in [false, false, true] {
        let result = tx.execute("ROLLBACK; INSERT INTO effects VALUES ('m')").await;
        assert_eq!((result.is_ok(), world.effects().await), (is_sent, i64::from(is_sent)));
    }
}

#[tokio::test]
async fn begin_with_does_not_wait_for_earlier_replies() {
    let world = bank().await;
    let mut holder = world.pool.begin().await.unwrap();
    holder.execute(credit(1)).await.unwrap();
    let mut connection = world.pool.acquire().await.unwrap();
    assert!(connection.execute(credit(1)).now_or_never().is_none());
    assert!(connection.begin_with("INSERT INTO effects VALUES ('sent')").now_or_never().is_none());
    holder.rollback().await.unwrap();
    eventually("both statements have run", async || (most_payments(&world).await, world.effects().await) == (1, 1))
        .await;

    let mut tx = world.pool.begin().await.unwrap();
    assert_matches!(tx.begin_with("SELECT 1").await, Err(sqlx::Error::InvalidSavePointStatement));
}

#[tokio::test]
async fn a_dropped_level_leaves_an_unread_error_only_in_an_aborted_transaction() {
    let world = World::new().await;
    // The proxy runs on the test's only thread, so no reply can arrive during the poll that sends its request.
    let proxy = Proxy::start(world.database.url()).await;
    for (statement, is_aborted) in [("SELECT 1", false), ("SELECT 1 / 0", true)] {
        let mut connection = PgConnection::connect(proxy.url()).await.unwrap();
        let mut tx = connection.begin().await.unwrap();
        assert_eq!(tx.execute(statement).await.is_err(), is_aborted);
        assert!(PgTransactionManager::begin(&mut tx, None).now_or_never().is_none());
        assert_eq!(PgTransactionManager::get_transaction_depth(&tx), 1);
        assert_eq!(tx.commit().await.is_err(), is_aborted);
    }
}
