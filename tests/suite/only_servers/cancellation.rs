//! Cancelling calls other than deliveries.

use std::time::Duration;

use idempotent_runtime::position_of;
use tokio::task::JoinSet;

use crate::suite::harness::World;

/// A leaked connection would keep the pool from closing.
#[tokio::test]
async fn cancelled_position_lookups_do_not_leak_connections() {
    let world = World::new().await;
    let mut lookups = JoinSet::new();
    for task in 0..8 {
        let pool = world.pool.clone();
        lookups.spawn(async move {
            for lookup in 0..400 {
                let limit = Duration::from_micros((task * 400 + lookup) * 7919 % 4000);
                let _ = tokio::time::timeout(limit, position_of(&pool, "tests", "", "entity")).await;
            }
        });
    }
    lookups.join_all().await;
    tokio::time::timeout(Duration::from_mins(1), world.pool.close()).await.unwrap();
}
