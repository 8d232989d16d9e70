//! A body that a batch cancels after two seconds.

use std::cell::Cell;
use std::time::Duration;

use idempotent_runtime::{Claim, migrate};
use servers::FrozenClock;
use sqlx::sqlite::SqlitePoolOptions;
use tokio::task::yield_now;
use tokio::time::advance;

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, record};

/// Its connection stays open, because that may hold the whole database.
#[tokio::test]
async fn a_database_in_memory_survives_a_cancelled_body() {
    let pool = SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await.unwrap();
    migrate(&pool).await.unwrap();
    let has_stalled = Cell::new(false);
    let results = deliver_batch(&pool, (0..3).map(|id| Claim::new("tests", id)), async |_, _| -> sqlx::Result<()> {
        if has_stalled.replace(true) { Ok(()) } else { std::future::pending().await }
    });
    assert_eq!(labels(&results.await.unwrap()), ["processed"; 3]);
}

#[tokio::test]
async fn a_body_that_is_always_slow_is_cancelled_only_once() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let runs = Cell::new(0);
    let results = deliver_batch(&world.pool, (0..2).map(|id| Claim::new("tests", id)), async |tx, _| {
        runs.set(runs.get() + 1);
        advance(Duration::from_secs(3)).await;
        yield_now().await;
        record(tx, "m").await
    });
    assert_eq!(labels(&results.await.unwrap()), ["processed"; 2]);
    assert_eq!(runs.get(), 1 + 2);
}
