//! Payouts whose transaction is rolled back, by the server or by the body.

use std::assert_matches;

use idempotent_runtime::{Disposition, Error, is_transient, join};
use sqlx::{AssertSqlSafe, Executor as _};

use crate::suite::harness::payout::{
    assert_paid_once, assert_retried, bank, credit, most_payments, pay, pay_carelessly,
};
use crate::suite::harness::{Tx, World, claim, deliver_to, drop_after};

/// Makes `pay_second`, which must write account 2, lose a deadlock.
async fn lose_deadlock(world: &World, tx: &mut Tx<'_>, pay_second: impl AsyncFnOnce(&mut Tx<'_>) -> sqlx::Result<()>) {
    // InnoDB rolls back the smaller transaction.
    let mut rival = world.pool.begin().await.unwrap();
    for _ in 0..50 {
        rival.execute(credit(2)).await.unwrap();
    }
    tx.execute(credit(1)).await.unwrap();
    let (lost, won) = tokio::join!(pay_second(tx), rival.execute(credit(1)));
    assert!(lost.is_err() && won.is_ok(), "{lost:?}, {won:?}");
    rival.rollback().await.unwrap();
}

#[tokio::test]
async fn a_loop_that_goes_on_after_a_deadlock_is_a_dead_letter() {
    let world = bank().await;
    let delivery = deliver_to(&world.pool, "m", async |tx| {
        lose_deadlock(&world, tx, async |tx| pay(tx, 2).await).await;
        pay_carelessly(tx, 3..=8).await
    });
    assert_paid_once(&world, &delivery.await.unwrap_err()).await;
}

#[tokio::test]
async fn a_loop_that_goes_on_after_a_snapshot_conflict_is_a_dead_letter() {
    let world = bank().await;
    let delivery = deliver_to(&world.pool, "m", async |tx| {
        tx.execute("SET innodb_snapshot_isolation = 1; SELECT * FROM accounts").await?;
        world.run("UPDATE accounts SET payments = -1 WHERE id = 2").await;
        pay_carelessly(tx, 1..=8).await
    });
    assert_paid_once(&world, &delivery.await.unwrap_err()).await;
}

#[tokio::test]
async fn a_deadlock_ignored_among_plain_statements_is_retried_where_autocommit_is_off() {
    let world = bank().await;
    let body = async |tx: &mut Tx<'_>| {
        lose_deadlock(&world, tx, async |tx| tx.execute(credit(2)).await.map(drop)).await;
        tx.execute(credit(3)).await.map(drop)
    };
    assert_retried(&world, &deliver_to(&world.pool, "m", body).await.unwrap_err()).await;

    let nested = deliver_to(&world.pool, "m", async |tx| join(tx, &claim("inner"), body).await.map(drop));
    let error = nested.await.unwrap_err();
    assert_retried(&world, &error).await;
    assert!(!is_transient(&error), "the handler has hidden the deadlock: {error}");

    let error = join(&mut world.pool.begin().await.unwrap(), &claim("m"), body).await.unwrap_err();
    assert_paid_once(&world, &error).await;
}

/// The library's request gets the error of the abandoned statement. That error is transient, but the connection is alive.
#[tokio::test]
async fn a_loop_whose_abandoned_last_statement_is_interrupted_is_a_dead_letter() {
    let world = bank().await;
    let delivery = deliver_to(&world.pool, "m", async |tx| {
        lose_deadlock(&world, tx, async |tx| pay(tx, 2).await).await;
        pay_carelessly(tx, 3..=8).await?;
        let interrupted = crate::raise("1317", "interrupted");
        while drop_after(1, tx.execute(AssertSqlSafe(interrupted.as_str()))).await.is_some() {}
        Ok(())
    });
    assert_paid_once(&world, &delivery.await.unwrap_err()).await;
}

/// Runs `ROLLBACK`, a payment and then `statement`, and asserts that the message will be retried.
async fn pay_after_a_rollback(world: &World, statement: &'static str) {
    let delivery = deliver_to(&world.pool, "m", async |tx| {
        tx.execute("ROLLBACK").await?;
        tx.execute(credit(1)).await?;
        tx.execute(statement).await.map(drop)
    });
    let error = delivery.await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
    assert_eq!(Disposition::of(&error), Disposition::Retry, "{statement}: {error}");
}

#[tokio::test]
async fn nothing_commits_after_a_rollback_among_plain_statements() {
    let world = bank().await;
    pay_after_a_rollback(&world, "SELECT 1").await;
    assert_eq!(most_payments(&world).await, 0);
}

#[tokio::test]
async fn a_commit_or_ddl_after_that_rollback_keeps_the_write_of_every_attempt() {
    for statement in ["COMMIT", "CREATE TABLE IF NOT EXISTS made (id integer)"] {
        let world = bank().await;
        for attempt in 1..=2 {
            pay_after_a_rollback(&world, statement).await;
            assert_eq!(most_payments(&world).await, attempt, "{statement}");
        }
    }
}
