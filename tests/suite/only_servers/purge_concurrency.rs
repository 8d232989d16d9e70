//! Purges and deliveries do not block each other.

use std::time::Duration;

use idempotent_runtime::{deliver, purge};
use sqlx::{AssertSqlSafe, Executor as _};
use tokio::time::timeout;

use crate::suite::harness::{World, claim, record};

/// Creates ten expired claims, with gaps between their keys, and one live claim.
async fn world() -> World {
    let world = World::new().await;
    for id in 0..10 {
        assert!(world.deliver(&format!("{id}0")).await.unwrap().is_processed());
    }
    world.run("UPDATE processed_messages SET expires_at = '2001-01-01 00:00:00'").await;
    assert!(world.deliver("kept").await.unwrap().is_processed());
    world
}

#[tokio::test]
async fn purge_skips_locked_claims() {
    let world = world().await;
    // Another transaction locks an expired claim and inserts a new one.
    let mut others = world.pool.begin().await.unwrap();
    let row = format!("consumer = 'tests' AND sender = '' AND {} = '30'", crate::KEY);
    let hold = format!("SELECT token FROM processed_messages WHERE {row} FOR UPDATE");
    others.fetch_one(AssertSqlSafe(hold)).await.unwrap();
    assert!(claim("35").insert(&mut others).await.unwrap());
    let purged = timeout(Duration::from_secs(4), purge(&world.pool)).await.expect("the purge blocked").unwrap();
    assert_eq!(purged, 9);
    others.commit().await.unwrap();
    assert_eq!(purge(&world.pool).await.unwrap(), 1);
}

#[tokio::test]
async fn purge_does_not_block_deliveries() {
    let world = world().await;
    // From now on, deleting the ten rows takes a second.
    world.run(crate::SLOW_DELETE).await;
    let mut purging = tokio::spawn({
        let pool = world.pool.clone();
        async move { purge(&pool).await }
    });
    while world.number(crate::SLEEPING).await == 0 {}
    for id in 0..10 {
        // In both indexes, the new claims fall next to rows that are being deleted.
        let claim = claim(&format!("{id}5")).retention(Duration::from_mins(1));
        assert!(deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap().is_processed());
    }
    assert!(!purging.is_finished(), "the deliveries waited for the purge");
    assert_eq!((&mut purging).await.unwrap().unwrap(), 10);
}
