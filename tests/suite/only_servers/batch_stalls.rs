//! A body that waits for its own batch's locks, on a connection that the batch knows nothing about.

use std::cell::Cell;
use std::time::Duration;

use idempotent_runtime::{Claim, Isolation};
use servers::{FrozenClock, log};
use sqlx::Executor as _;
use tokio::time::{resume, timeout};

use crate::suite::harness::batches::{deliver_batch, reasons_for_not_sharing};
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, record};

const UPDATE: &str = "UPDATE counters SET calls = calls + 1 WHERE id = 1";

/// Each body calls a service that updates a row, and then runs `statement` on that row itself.
async fn assert_finishes(statement: &'static str, isolation: Option<Isolation>) {
    let world = World::new().await;
    world.run("CREATE TABLE counters (id int PRIMARY KEY, calls int); INSERT INTO counters VALUES (1, 0)").await;
    log::start();
    // A busy machine must not make the first body seem slow, or the second would run alone and never stall.
    let frozen_clock = Cell::new(Some(FrozenClock::start()));
    for call in 0..2 {
        let claims = (0..3).map(|index| Claim::new("tests", (call, index)));
        let claims = claims.map(|claim| Ok(isolation.into_iter().fold(claim?, Claim::isolation)));
        let batch = deliver_batch(&world.pool, claims, async |tx, index| {
            if index == 1 && frozen_clock.take().is_some() {
                resume();
            }
            world.pool.execute(UPDATE).await?;
            tx.execute(statement).await?;
            record(tx, "m").await
        });
        // InnoDB would end the service's wait by itself after 50 seconds.
        let results = timeout(Duration::from_secs(40), Box::pin(batch)).await.expect("the batch stalled");
        assert_eq!(labels(&results.unwrap()), ["processed"; 3]);
    }
    assert_eq!(world.effects().await, 6);
    world.assert_pool_is_healthy("after a cancelled body").await;
}

#[tokio::test]
async fn body_updates_a_row_that_its_service_updates() {
    assert_finishes(UPDATE, None).await;
}

/// At stricter levels, MariaDB's `innodb_snapshot_isolation` reports a conflict before anything can stall.
#[tokio::test]
async fn the_log_says_that_a_body_was_cancelled() {
    assert_finishes(UPDATE, Some(Isolation::ReadCommitted)).await;
    assert_eq!(reasons_for_not_sharing("was cancelled after 2 seconds"), 1, "{}", log::text());
}

#[tokio::test]
async fn body_reads_a_row_that_its_service_updates() {
    assert_finishes("SELECT calls FROM counters WHERE id = 1", None).await;
}
