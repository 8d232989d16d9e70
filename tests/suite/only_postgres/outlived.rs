//! Payouts in a transaction that PostgreSQL has aborted.

use idempotent_runtime::{deliver_each, join, join_replay, replay};
use sqlx::{Connection as _, Executor as _};

use crate::suite::harness::payout::{assert_paid_once, assert_retried, bank, credit, pay_carelessly};
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, claim, deliver_to, drop_after};

const FAILING_AUDIT_ROW: &str = "INSERT INTO effects VALUES (NULL)";

async fn audit_and_pay(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    let _ = tx.execute(FAILING_AUDIT_ROW).await;
    pay_carelessly(tx, 1..=8).await
}

#[tokio::test]
async fn a_loop_after_a_failed_audit_row_is_a_dead_letter() {
    let world = bank().await;
    assert_paid_once(&world, &deliver_to(&world.pool, "m", audit_and_pay).await.unwrap_err()).await;
}

#[tokio::test]
async fn a_transaction_that_is_merely_aborted_is_retried() {
    let world = bank().await;
    let body = async |tx: &mut Tx<'_>| {
        let _ = tx.execute(FAILING_AUDIT_ROW).await;
        let _ = tx.execute(credit(1)).await;
        Ok(())
    };
    let results = [
        deliver_to(&world.pool, "m", body).await,
        replay(&world.pool, &claim("m"), body).await,
        join(&mut world.pool.begin().await.unwrap(), &claim("m"), body).await,
    ];
    assert_eq!(labels(&results), ["TransactionLost"; 3]);
    for result in results {
        assert_retried(&world, &result.unwrap_err()).await;
    }
}

/// sqlx rolls back to the savepoint that it has just released, and the library gets the error of that statement.
#[tokio::test]
async fn a_transaction_that_a_cancelled_commit_has_aborted_is_retried() {
    let world = bank().await;
    let body = async |tx: &mut Tx<'_>| {
        loop {
            let mut nested = tx.begin().await?;
            nested.execute(credit(1)).await?;
            if drop_after(1, nested.commit()).await.is_none() {
                return Ok::<_, sqlx::Error>(());
            }
        }
    };
    assert_retried(&world, &deliver_to(&world.pool, "m", body).await.unwrap_err()).await;
    let each = deliver_each(&world.pool, vec![(claim("m"), ())], async |tx, _| body(tx).await).await;
    assert_retried(&world, &each.unwrap_err()).await;
    let error = join(&mut world.pool.begin().await.unwrap(), &claim("m"), body).await.unwrap_err();
    assert_retried(&world, &error).await;
}

/// Two calls of `begin()` fail, and each costs one level.
#[tokio::test]
async fn a_loop_that_ends_only_the_callers_savepoints_is_retried() {
    let world = bank().await;
    let mut tx = world.pool.begin().await.unwrap();
    let mut nested = tx.begin().await.unwrap();
    let error = join(&mut nested.begin().await.unwrap(), &claim("m"), audit_and_pay).await.unwrap_err();
    drop(nested);
    tx.commit().await.unwrap();
    assert_retried(&world, &error).await;
}

/// The statement that stores the value fails before the missing savepoint can show.
#[tokio::test]
async fn a_write_after_a_rollback_is_a_dead_letter_with_join_and_replay() {
    let world = bank().await;
    let body = async |tx: &mut Tx<'_>| {
        tx.execute("ROLLBACK").await?;
        tx.execute(credit(1)).await.map(drop)
    };
    let error = join_replay(&mut world.pool.begin().await.unwrap(), &claim("m"), body).await.unwrap_err();
    assert_paid_once(&world, &error).await;
}

/// The path ends with the transaction, so the library cannot look for the claim.
#[tokio::test]
async fn a_loop_under_the_callers_local_search_path_is_a_dead_letter() {
    let world = bank().await;
    world.run("CREATE SCHEMA tenant; ALTER TABLE processed_messages SET SCHEMA tenant").await;
    let mut tx = world.pool.begin_with("BEGIN; SET LOCAL search_path = tenant, public").await.unwrap();
    let error = join(&mut tx, &claim("m"), audit_and_pay).await.unwrap_err();
    drop(tx);
    world.run("ALTER TABLE tenant.processed_messages SET SCHEMA public").await;
    assert_paid_once(&world, &error).await;
}

/// From the `COPY` on, each reply is that of an earlier request.
#[tokio::test]
async fn a_loop_after_an_unfinished_copy_is_a_dead_letter() {
    let world = bank().await;
    let body = async |tx: &mut Tx<'_>| {
        drop(tx.copy_in_raw("COPY effects FROM STDIN").await?);
        pay_carelessly(tx, 1..=8).await
    };
    assert_paid_once(&world, &deliver_to(&world.pool, "m", body).await.unwrap_err()).await;
    let error = join(&mut world.pool.begin().await.unwrap(), &claim("m"), body).await.unwrap_err();
    assert_paid_once(&world, &error).await;
}
