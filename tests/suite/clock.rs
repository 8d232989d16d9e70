//! Claims are purged only after their retention has passed.

use std::time::{Duration, Instant};

use idempotent_runtime::{deliver, purge, purge_every};
use tokio::time::{sleep, timeout};

use crate::suite::harness::{World, claim, record};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test]
async fn purge_deletes_only_expired_claims() {
    let world = World::new().await;
    // The shortest retention, the longest, and some between.
    let retentions = [Duration::ZERO, Duration::from_millis(1), 60 * SECOND, 86_400 * SECOND, Duration::MAX];
    let deliver = async || {
        let mut processed = Vec::new();
        for (index, retention) in retentions.iter().enumerate() {
            let claim = claim(&index.to_string()).retention(*retention);
            let outcome = deliver(&world.pool, &claim, async |tx| record(tx, "m").await);
            processed.push(outcome.await.unwrap().is_processed());
        }
        processed
    };
    assert_eq!(deliver().await, [true; 5]);
    // An expired claim still deduplicates until it is purged.
    assert_eq!(deliver().await, [false; 5]);
    sleep(Duration::from_millis(3)).await;
    assert_eq!(purge(&world.pool).await.unwrap(), 2);
    assert_eq!(deliver().await, [true, true, false, false, false]);
}

#[tokio::test]
async fn purge_every_waits_one_interval_before_starting() {
    let world = World::new().await;
    assert!(world.deliver("m").await.unwrap().is_processed());
    world.run("UPDATE processed_messages SET expires_at = '2001-01-01 00:00:00'").await;
    let start = Instant::now();
    // A zero interval is raised to one second.
    let purging = tokio::spawn(purge_every(world.pool.clone(), Duration::ZERO));
    while world.claims().await == 1 {
        sleep(Duration::from_millis(10)).await;
    }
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
