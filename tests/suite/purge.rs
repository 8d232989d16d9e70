//! Concurrent and cancelled purges, and purges of many batches.

use idempotent_runtime::{deliver_each, purge};
use sqlx::pool::PoolOptions;

use crate::Db;
use crate::suite::harness::{World, beginning_with, claim, drop_after, record};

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
