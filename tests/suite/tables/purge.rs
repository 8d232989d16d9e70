//! Concurrent and cancelled purges, purges of many batches, and `purge_every`.

use std::time::{Duration, Instant};

use idempotent_runtime::{deliver_each, purge, purge_every};
use servers::eventually;
use sqlx::pool::PoolOptions;
use tokio::time::timeout;

use crate::Db;
use crate::suite::harness::{World, beginning_with, claim, drop_after, record};

const SECOND: Duration = Duration::from_secs(1);

impl World {
    /// Stores `count` expired claims, and one that has not expired.
    async fn with_expired(count: usize, options: PoolOptions<Db>) -> Self {
        let world = Self::with(options).await;
        let messages = (0..count).map(|id| (claim(&id.to_string()), id)).collect();
        let batch = deliver_each(&world.pool, messages, async |tx, _| record(tx, "m").await);
        assert_eq!(batch.await.unwrap().output, Some(()));
        world.run("UPDATE processed_messages SET expires_at = '2001-01-01 00:00:00'").await;
        assert!(world.deliver("kept").await.unwrap().is_processed());
        world
    }
}

#[tokio::test]
async fn concurrent_purges_share_the_work_at_any_isolation_level() {
    for isolation in crate::ISOLATION {
        let world = World::with_expired(600, beginning_with(isolation)).await;
        let purge = || purge(&world.pool);
        let purged = <[_; 4]>::from(tokio::join!(purge(), purge(), purge(), purge()));
        assert_eq!(purged.into_iter().map(Result::unwrap).sum::<u64>(), 600, "{isolation}");
        assert_eq!(world.claims().await, 1);
    }
}

#[tokio::test]
async fn a_cancelled_purge_leaves_the_pool_healthy() {
    let world = World::with_expired(600, PoolOptions::new().max_connections(2)).await;
    for polls in 1..20 {
        drop_after(polls, purge(&world.pool)).await;
    }
    world.assert_pool_is_healthy("after dropped purges").await;
    purge(&world.pool).await.unwrap();
    assert_eq!(world.claims().await, 1);
}

/// The groups of claims with one expiry are smaller than a batch, as large, and larger.
#[tokio::test]
async fn one_purge_deletes_claims_that_share_expiries() {
    let world = World::new().await;
    assert!(world.deliver("kept").await.unwrap().is_processed());
    let mut total = 0;
    for (group, count) in [(1, 499), (2, 1), (3, 500), (4, 2300), (5, 2), (6, 501)] {
        let messages = (0..count).map(|id| (claim(&id.to_string()).sender(group), ())).collect();
        deliver_each(&world.pool, messages, async |tx, _| record(tx, "m").await).await.unwrap();
        let expiry = format!("2001-01-01 00:00:00.00000{group}");
        world.run(&format!("UPDATE processed_messages SET expires_at = '{expiry}' WHERE sender = '{group}'")).await;
        total += count;
    }
    assert_eq!(purge(&world.pool).await.unwrap(), total);
    assert_eq!(world.claims().await, 1);
}

#[tokio::test]
async fn purge_every_waits_one_interval_before_starting() {
    let world = World::new().await;
    assert!(world.deliver("m").await.unwrap().is_processed());
    world.run("UPDATE processed_messages SET expires_at = '2001-01-01 00:00:00'").await;
    let start = Instant::now();
    // A zero interval is raised to one second.
    let purging = tokio::spawn(purge_every(world.pool.clone(), Duration::ZERO));
    eventually("the claim is purged", async || world.claims().await == 0).await;
    assert!(start.elapsed() >= SECOND, "{:?}", start.elapsed());
    world.pool.close().await;
    timeout(10 * SECOND, purging).await.expect("the task should stop when the pool closes").unwrap();
}

#[tokio::test]
async fn purge_every_stops_when_the_pool_closes() {
    let world = World::new().await;
    let purging = tokio::spawn(purge_every(world.pool.clone(), Duration::MAX));
    tokio::task::yield_now().await;
    assert!(!purging.is_finished());
    world.pool.close().await;
    timeout(10 * SECOND, purging).await.expect("the task should stop when the pool closes").unwrap();
    timeout(10 * SECOND, purge_every(world.pool.clone(), Duration::MAX)).await.expect("the pool is closed already");
}
