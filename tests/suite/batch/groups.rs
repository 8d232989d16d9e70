//! Which messages of a batch share a transaction, and what sharing leaves behind.

use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use idempotent_runtime::{Claim, Isolation, join};
use servers::{FrozenClock, log};
use sqlx::Connection as _;
use sqlx::pool::PoolOptions;
use tokio::sync::Notify;
use tokio::time::{advance, pause, resume, sleep};

use crate::Db;
use crate::suite::harness::batches::{deliver_batch, reasons_for_not_sharing};
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, record};

fn claims(count: usize) -> Vec<sqlx::Result<Claim>> {
    (0..count).map(|id| Claim::new("tests", id)).collect()
}

/// Delivers the messages, and returns how many of them committed in each transaction.
async fn commits(
    claims: Vec<sqlx::Result<Claim>>,
    body: impl AsyncFn(&mut Tx<'_>, usize) -> sqlx::Result<()>,
) -> Vec<usize> {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let batch = deliver_batch(&world.pool, claims, async |tx, index| {
        body(tx, index).await?;
        Ok::<_, sqlx::Error>(world.claims().await)
    });
    let committed_before: Vec<_> = Box::pin(batch).await.unwrap().into_iter().flatten().collect();
    committed_before.chunk_by(PartialEq::eq).map(<[_]>::len).collect()
}

#[tokio::test]
async fn messages_with_different_isolation_levels_do_not_share_a_transaction() {
    let levels = [Isolation::ReadCommitted, Isolation::ReadCommitted, Isolation::Serializable];
    let claims = (0..).zip(levels).map(|(id, level)| Ok(Claim::new("tests", id)?.isolation(level)));
    assert_eq!(commits(claims.collect(), async |_, _| Ok(())).await, [2, 1]);
}

#[tokio::test]
async fn groups_grow_again_after_a_failure() {
    let first_fails = async |_: &mut Tx<'_>, index| if index == 0 { Err(sqlx::Error::RowNotFound) } else { Ok(()) };
    let commits = commits(claims(40), first_fails).await;
    assert_eq!(commits.iter().sum::<usize>(), 39);
    assert!(commits.len() <= 10, "{commits:?}");
}

#[tokio::test]
async fn joined_deliveries_make_groups_smaller_only_on_postgres() {
    log::start();
    let commits = commits(claims(60), async |tx, id| {
        join(tx, &Claim::new("tests.inner", id)?, async |_| sqlx::Result::<()>::Ok(())).await.map(drop)
    });
    let is_postgres = <Db as sqlx::Database>::NAME == "PostgreSQL";
    assert_eq!((commits.await.len() > 1, reasons_for_not_sharing("") > 0), (is_postgres, is_postgres));
}

/// On a server, a slow body may be waiting for a lock. SQLite has only one writer.
#[tokio::test]
async fn slow_bodies_share_a_transaction_only_on_sqlite() {
    let commits = commits(claims(3), async |_, _| {
        advance(Duration::from_millis(200)).await;
        Ok(())
    });
    assert_eq!(commits.await.len(), if <Db as sqlx::Database>::NAME == "SQLite" { 1 } else { 3 });
}

#[tokio::test]
async fn a_message_that_runs_alone_has_no_time_limit() {
    let world = World::new().await;
    let runs = Cell::new(0);
    let batch = deliver_batch(&world.pool, [Ok(claim("m"))], async |tx, _| {
        if runs.replace(runs.get() + 1) == 0 {
            pause();
            sleep(Duration::from_mins(5)).await;
            resume();
        }
        record(tx, "m").await
    });
    assert_eq!(labels(&batch.await.unwrap()), ["processed"]);
    assert_eq!(runs.get(), 1);
}

#[tokio::test]
async fn a_body_that_leaks_a_nested_transaction_is_processed_as_it_is_singly() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let batch = deliver_batch(&world.pool, claims(3), async |tx, index| {
        if index == 1 {
            std::mem::forget(tx.begin().await?);
        }
        record(tx, "m").await
    });
    assert_eq!(labels(&batch.await.unwrap()), ["processed"; 3]);
    assert_eq!((world.effects().await, world.claims().await), (3, 3));
}

#[tokio::test]
async fn a_batch_that_is_dropped_in_a_body_leaves_no_setting_or_transaction_on_its_connection() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let has_begun = Notify::new();
    let batch = deliver_batch(&world.pool, claims(2), async |tx, _| -> sqlx::Result<()> {
        record(tx, "m").await?;
        has_begun.notify_one();
        pending().await
    });
    tokio::select! {
        results = Box::pin(batch) => panic!("the batch ended: {results:?}"),
        () = has_begun.notified() => {}
    }
    world.assert_pool_is_healthy("after the batch").await;
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}
