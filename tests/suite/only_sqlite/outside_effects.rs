//! `testing::check` explains why a write that bypasses the handler's transaction cannot succeed.

use std::time::Duration;

use idempotent_runtime::{migrate, testing};
use sqlx::{Executor as _, SqlitePool};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::suite::harness::check::{assert_blames_a_helper, skip_seconds};
use crate::suite::harness::{World, beginning_with, deliver_to};

const WRITE: &str = "INSERT INTO effects VALUES ('beside')";

#[tokio::test]
async fn a_helper_that_finds_the_database_locked_is_named() {
    let world = World::with(beginning_with("PRAGMA busy_timeout = 20")).await;
    let deliver = async |n: u64| {
        deliver_to(&world.pool, &n.to_string(), async |_| world.pool.execute(WRITE).await.map(drop)).await
    };
    assert_blames_a_helper(testing::check(&world.pool, deliver).await, "database is locked");
}

/// Connections to an in-memory database wait for each other without a timeout.
#[tokio::test]
async fn a_helper_that_waits_for_an_in_memory_database_is_found() {
    let pool = SqlitePool::connect("sqlite::memory:").await.unwrap();
    migrate(&pool).await.unwrap();
    pool.execute("CREATE TABLE effects (id text)").await.unwrap();
    let writing = Notify::new();
    let deliver = async |n: u64| {
        deliver_to(&pool, &n.to_string(), async |_| {
            let mut connection = pool.acquire().await?;
            writing.notify_one();
            connection.execute(WRITE).await.map(drop)
        })
        .await
    };
    let half_a_minute = async {
        writing.notified().await;
        skip_seconds(20).await;
        sleep(Duration::from_secs(10)).await;
    };
    tokio::select! {
        result = testing::check(&pool, deliver) => assert_blames_a_helper(result, "waiting for a lock"),
        () = half_a_minute => panic!("the check hangs"),
    }
}
