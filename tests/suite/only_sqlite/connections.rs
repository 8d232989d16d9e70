//! Busy, cancelled and unclean connections.

use std::time::Duration;

use idempotent_runtime::{Disposition, Error, position_of, purge, testing};
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, Sqlite};
use tokio::time::timeout;

use crate::suite::harness::paths::Path;
use crate::suite::harness::{World, beginning_with, claim, deliver_to, drop_after, record};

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

#[tokio::test]
async fn a_long_busy_timeout_applies_to_a_queued_delivery() {
    let world = World::with(beginning_with("PRAGMA busy_timeout = 60000")).await;
    let writer = world.pool.begin_with("BEGIN IMMEDIATE").await.unwrap();
    let mut first = Box::pin(world.deliver("m"));
    let mut queued = Box::pin(world.deliver("m"));
    for delivery in [&mut first, &mut queued] {
        timeout(Duration::from_millis(250), delivery).await.expect_err("the delivery should wait");
    }
    drop(first);
    timeout(Duration::from_secs(6), &mut queued).await.expect_err("the delivery should outlast the default `wait`");
    writer.rollback().await.unwrap();
    assert!(queued.await.unwrap().is_processed());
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
async fn a_purge_recovers_from_a_transaction_left_open() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    world.run("INSERT INTO processed_messages VALUES ('old', '', 'm', '', '2000-01-01', 0, NULL, NULL)").await;
    world.pool.execute("BEGIN").await.unwrap();
    assert_eq!(purge(&world.pool).await.unwrap(), 1);
    assert!(world.deliver("m").await.unwrap().is_processed());
}

#[tokio::test]
async fn a_transaction_left_open_is_named_as_the_cause_and_rolled_back() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let pool = &world.pool;
    let deliveries = [claim("a"), claim("b").wait(Duration::from_secs(1))];
    for begin in ["BEGIN", "SAVEPOINT mine"] {
        let leave_open = async || {
            pool.execute(begin).await.unwrap();
            pool.execute("INSERT INTO effects VALUES ('abandoned')").await.unwrap();
        };
        let mut errors = Vec::new();
        for path in [Path::Single, Path::Replay, Path::Each, Path::Batch] {
            for claim in &deliveries {
                leave_open().await;
                errors.push(path.deliver_all(pool, std::slice::from_ref(claim)).await.unwrap_err());
            }
        }
        leave_open().await;
        errors.push(position_of(pool, "tests", "", "order").await.unwrap_err());
        leave_open().await;
        errors.push(testing::stored(pool).await.unwrap_err());

        for error in errors {
            assert!(Error::find(&error).is_none() && error.to_string().contains("transaction left open"), "{error}");
            assert_eq!(Disposition::of(&error), Disposition::Retry);
        }
    }
    assert!(world.deliver("a").await.unwrap().is_processed());
    assert_eq!(world.effect_ids().await, ["a"]);
}
