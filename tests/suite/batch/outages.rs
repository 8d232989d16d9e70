//! A batch that cannot get a connection, or the claims of its messages.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use idempotent_runtime::{Claim, Disposition, is_transient};
use sqlx::Executor as _;
use sqlx::pool::PoolOptions;
use tokio::sync::Notify;
use tokio::time::{Instant, pause};

use crate::suite::harness::batches::{deliver_batch, exhaust_pool};
use crate::suite::harness::counters::count_outcomes;
use crate::suite::harness::held_claims::hold;
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, claim, record, slow_attempts};

#[tokio::test]
async fn a_batch_waits_for_an_exhausted_pool_once_and_counts_its_messages_as_failed() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let _connection = world.pool.acquire().await.unwrap();
    pause();
    let start = Instant::now();
    let counts = count_outcomes(async {
        let claims = (0..3).map(|id| Claim::new("tests", id));
        let result = deliver_batch(&world.pool, claims, async |tx, _| record(tx, "m").await).await;
        assert_matches!(result, Err(sqlx::Error::PoolTimedOut));
    });
    assert_eq!(counts.await, ["3 failed"]);
    assert!(start.elapsed() < 2 * world.pool.options().get_acquire_timeout(), "{:?}", start.elapsed());
}

/// The dead letter is reported only once, so the later messages get the outage as their own errors.
#[tokio::test]
async fn an_outage_after_an_early_commit_is_transient_for_the_remaining_messages() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let has_begun = Notify::new();
    // After the first failure, the next messages run alone.
    let batch = deliver_batch(&world.pool, (0..4).map(|id| Claim::new("tests", id)), async |tx, index| {
        if index == 0 {
            return Err(sqlx::Error::RowNotFound);
        }
        has_begun.notify_one();
        tokio::task::yield_now().await;
        tx.execute("COMMIT").await.map(drop)
    });
    let results = exhaust_pool(&world.pool, &has_begun, batch).await.unwrap();
    assert_eq!(labels(&results), ["failed", "TransactionLost", "failed", "failed"]);
    for result in &results[2..] {
        let error = result.as_ref().unwrap_err();
        assert_eq!((Disposition::of(error), is_transient(error)), (Disposition::Retry, true), "{error}");
    }
}

#[tokio::test]
async fn a_batch_waits_once_however_many_of_its_messages_are_held() {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);
    let world = World::new().await;
    let keys = ["a", "b", "c"];
    let _holder = hold(&world, &keys).await;
    let pool = slow_attempts(&ATTEMPTS).max_connections(1).connect_lazy(world.database.url()).unwrap();

    // One wait takes three attempts. Each message then gets one of its own.
    let claims = keys.map(|key| Ok(claim(key).wait(Duration::from_secs(15))));
    let results = deliver_batch(&pool, claims, async |tx, _| record(tx, "m").await).await.unwrap();
    assert_eq!(labels(&results), ["InProgress"; 3]);
    assert!(ATTEMPTS.load(Ordering::Relaxed) <= 3 + keys.len(), "{ATTEMPTS:?}");
}
