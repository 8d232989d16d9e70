//! A `join` handler that leaves a request unfinished does not spoil the pool.

use std::assert_matches;
use std::cell::Cell;

use futures_util::TryStreamExt as _;
use idempotent_runtime::{is_transient, join};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _};
use tokio::time::{Instant, pause, resume};

use crate::suite::harness::payout::{assert_retried, bank, credit};
use crate::suite::harness::{Tx, World, claim, drop_after, record};

async fn assert_pool_survives(abandon: impl AsyncFn(&mut Tx<'_>)) {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    for commits in [false, true] {
        let (mut tx, claim) = (world.pool.begin().await.unwrap(), claim("m"));
        let call = join(&mut tx, &claim, async |tx| -> sqlx::Result<()> {
            record(tx, "m").await?;
            abandon(tx).await;
            Err(sqlx::Error::RowNotFound)
        });
        let error = call.await.unwrap_err();
        if commits {
            let _ = tx.commit().await;
        } else {
            drop(tx);
        }
        world.assert_pool_is_healthy(&error.to_string()).await;
        assert_eq!((world.effects().await, world.claims().await), (0, 0), "{error}");
    }
}

#[tokio::test]
async fn a_cancelled_ping() {
    assert_pool_survives(async |tx| while drop_after(1, tx.ping()).await.is_some() {}).await;
}

#[tokio::test]
async fn a_cancelled_prepare() {
    // The comment makes it a new statement.
    let query = || sqlx::query(AssertSqlSafe(format!("SELECT id FROM effects /* {} */", fastrand::u64(..))));
    assert_pool_survives(async |tx| while drop_after(1, query().execute(&mut **tx)).await.is_some() {}).await;
}

#[tokio::test]
async fn rows_that_are_left_unread() {
    assert_pool_survives(async |tx| _ = tx.fetch("SELECT 1 UNION SELECT 2").try_next().await.unwrap()).await;
}

#[tokio::test]
async fn the_unread_error_of_an_abandoned_statement_does_not_cost_the_caller_its_transaction() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    record(&mut tx, "caller").await.unwrap();
    let body = async |tx: &mut Tx<'_>| -> sqlx::Result<()> {
        while drop_after(1, tx.execute("SELECT * FROM missing")).await.is_some() {}
        Err(sqlx::Error::RowNotFound)
    };
    assert_matches!(join(&mut tx, &claim("m"), body).await, Err(sqlx::Error::RowNotFound));
    tx.commit().await.unwrap();
    assert_eq!((world.effects().await, world.claims().await), (1, 0));
}

/// sqlx cannot send the rollback while the statement is running.
#[tokio::test]
async fn a_caller_cannot_commit_after_the_rollback_has_timed_out() {
    let world = bank().await;
    let mut holder = world.pool.begin().await.unwrap();
    holder.execute(credit(1)).await.unwrap();
    let paused_at = Cell::new(Instant::now());
    let body = async |tx: &mut Tx<'_>| -> sqlx::Result<()> {
        assert!(drop_after(1, tx.execute(credit(1))).await.is_none());
        // The clock now jumps to each timeout.
        pause();
        paused_at.set(Instant::now());
        Err(sqlx::Error::PoolTimedOut)
    };
    let mut tx = world.pool.begin().await.unwrap();
    let error = join(&mut tx, &claim("m"), body).await.unwrap_err();
    assert_eq!(paused_at.get().elapsed().as_secs(), 60 + 6, "the limits for a reply, and for the cleanup");
    resume();
    holder.rollback().await.unwrap();
    let _ = tx.commit().await;

    assert!(is_transient(&error), "{error}");
    assert_retried(&world, &error).await;
    assert!(world.deliver("m").await.unwrap().is_processed());
    world.assert_pool_is_healthy("after the timeout").await;
}
