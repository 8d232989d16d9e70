//! A batch keeps each transaction within the 64 subtransactions that PostgreSQL tracks in memory.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicI64, Ordering};

use idempotent_runtime::{Claim, join};
use servers::{FrozenClock, log};
use sqlx::{Connection as _, Executor as _};
use tokio::time::resume;

use crate::suite::harness::batches::{deliver_batch, reasons_for_not_sharing};
use crate::suite::harness::{Tx, World, record};

/// Each open subtransaction that has written holds one of these locks, and so does the transaction itself.
const COUNT_LOCKS: &str = "SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'transactionid'";

async fn fetch_number(tx: &mut Tx<'_>, sql: &'static str) -> sqlx::Result<i64> {
    sqlx::query_scalar(sql).fetch_one(&mut **tx).await
}

/// Delivers two batches, and returns the most messages that one transaction committed.
async fn largest_group(
    world: &World,
    size: usize,
    body: impl AsyncFn(&mut Tx<'_>, usize) -> sqlx::Result<()>,
) -> usize {
    log::start();
    let clock = FrozenClock::start();
    let mut groups = HashMap::new();
    for first in [0, size] {
        let claims = (first..first + size).map(|id| Claim::new("tests", id));
        let batch = deliver_batch(&world.pool, claims, async |tx, index| {
            body(tx, first + index).await?;
            fetch_number(tx, "SELECT txid_current()").await
        });
        for result in Box::pin(batch).await.unwrap() {
            *groups.entry(result.unwrap().value().unwrap()).or_insert(0) += 1;
        }
    }
    resume();
    drop(clock);
    assert_eq!(world.effects().await, 2 * i64::try_from(size).unwrap());
    groups.into_values().max().unwrap()
}

fn assert_size(largest: usize, expected: RangeInclusive<usize>) {
    assert!(expected.contains(&largest), "{largest} messages instead of {expected:?}\n{}", log::text());
}

#[tokio::test]
async fn each_joined_delivery_counts() {
    let world = World::new().await;
    let largest = largest_group(&world, 150, async |tx, id| {
        join(tx, &Claim::new("tests.inner", id)?, async |tx| record(tx, "m").await).await.map(drop)
    });
    assert_size(largest.await, 16..=58);
    assert_eq!(reasons_for_not_sharing("subtransactions"), 1, "{}", log::text());
}

#[tokio::test]
async fn deliveries_that_a_joined_one_joins_count() {
    let world = World::new().await;
    let largest = largest_group(&world, 60, async |tx, id| {
        let middle = async |tx: &mut Tx<'_>| {
            for part in 0..3 {
                join(tx, &Claim::new("tests.inner", (id, part))?, async |_| sqlx::Result::<()>::Ok(())).await?;
            }
            record(tx, "m").await
        };
        join(tx, &Claim::new("tests.middle", id)?, middle).await.map(drop)
    });
    assert_size(largest.await, 4..=58 / 4);
}

#[tokio::test]
async fn savepoints_that_a_body_leaves_count() {
    for (rollbacks, has_deferred_constraint) in [(1, false), (1, true), (16, false), (16, true)] {
        let world = World::new().await;
        if has_deferred_constraint {
            world.run("CREATE TABLE other (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)").await;
        }
        let most_locks = AtomicI64::new(0);
        let largest = largest_group(&world, 160 / (rollbacks + 1), async |tx, _| {
            for _ in 0..rollbacks {
                tx.begin().await?.rollback().await?;
            }
            record(tx, "m").await?;
            most_locks.fetch_max(fetch_number(tx, COUNT_LOCKS).await?, Ordering::Relaxed);
            Ok(())
        });
        assert_size(largest.await, 2..=58);
        assert!(most_locks.into_inner() <= 65, "{rollbacks} rollbacks");
    }
}

#[tokio::test]
async fn a_message_that_needs_them_all_runs_alone() {
    let world = World::new().await;
    let largest = largest_group(&world, 4, async |tx, _| {
        tx.execute(sqlx::AssertSqlSafe("SAVEPOINT own;".repeat(70))).await?;
        record(tx, "m").await
    });
    assert_eq!(largest.await, 1);
    assert_eq!(reasons_for_not_sharing("subtransactions"), 1, "{}", log::text());
}
