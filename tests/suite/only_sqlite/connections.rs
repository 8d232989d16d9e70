//! Busy, cancelled and unclean connections.

use idempotent_runtime::{Disposition, purge};
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, Sqlite};

use crate::suite::harness::{World, beginning_with, deliver_to, drop_after, record};

#[tokio::test]
async fn busy_timeout_returns_sqlite_busy() {
    let world = World::with(beginning_with("PRAGMA busy_timeout = 20")).await;
    let writer = world.pool.begin_with("BEGIN IMMEDIATE").await.unwrap();
    let error = world.deliver("m").await.unwrap_err();
    assert_eq!(error.as_database_error().unwrap().code().as_deref(), Some("5"));
    assert_eq!(Disposition::of(&error), Disposition::Retry);
    writer.rollback().await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_processed());
}

/// Closing the connection would destroy the database. `test_before_acquire` is off because sqlx closes a connection
/// when `acquire` is cancelled during that test.
#[tokio::test]
async fn in_memory_database_survives_cancelled_deliveries() {
    let pool = PoolOptions::<Sqlite>::new()
        .max_connections(1)
        .test_before_acquire(false)
        .connect("sqlite::memory:")
        .await
        .unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    pool.execute("CREATE TABLE effects (id text)").await.unwrap();
    for polls in 1..50 {
        let key = polls.to_string();
        drop_after(polls, deliver_to(&pool, &key, async |tx| record(tx, &key).await)).await;
        deliver_to(&pool, &key, async |tx| record(tx, &key).await).await.unwrap();
    }
    let effects: i64 = sqlx::query_scalar("SELECT count(*) FROM effects").fetch_one(&pool).await.unwrap();
    assert_eq!(effects, 49);
}

#[tokio::test]
async fn connection_recovers_from_a_transaction_left_open() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    world.run("INSERT INTO processed_messages VALUES ('old', '', 'm', '', '2000-01-01', 0, NULL, NULL)").await;
    world.pool.execute("BEGIN").await.unwrap();
    assert_eq!(purge(&world.pool).await.unwrap(), 1);
    world.pool.execute("BEGIN").await.unwrap();
    world.deliver("m").await.unwrap_err();
    assert!(world.deliver("m").await.unwrap().is_processed());
    assert_eq!(world.claims().await, 1);
}
