//! A payout to eight accounts, with a nested transaction for each.

use std::assert_matches;

use idempotent_runtime::{Disposition, Error, http_status, is_transient, needs_repair};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _};

use crate::suite::harness::{Tx, World};

/// Returns a database with eight accounts that have not been paid.
pub(crate) async fn bank() -> World {
    let world = World::new().await;
    world.run("CREATE TABLE accounts (id integer PRIMARY KEY, payments bigint NOT NULL DEFAULT 0)").await;
    world.run("INSERT INTO accounts (id) VALUES (1), (2), (3), (4), (5), (6), (7), (8)").await;
    world
}

pub(crate) fn credit(account: i32) -> AssertSqlSafe<String> {
    AssertSqlSafe(format!("UPDATE accounts SET payments = payments + 1 WHERE id = {account}"))
}

pub(crate) async fn pay(tx: &mut Tx<'_>, account: i32) -> sqlx::Result<()> {
    let mut nested = tx.begin().await?;
    nested.execute(credit(account)).await?;
    nested.commit().await
}

/// Goes on after every error, including that of `begin()`.
pub(crate) async fn pay_carelessly(tx: &mut Tx<'_>, accounts: impl IntoIterator<Item = i32>) -> sqlx::Result<()> {
    for account in accounts {
        let _ = pay(tx, account).await;
    }
    Ok(())
}

pub(crate) async fn most_payments(world: &World) -> i64 {
    world.number("SELECT max(payments) FROM accounts").await
}

#[track_caller]
pub(crate) fn assert_outlived(error: &(dyn std::error::Error + 'static)) {
    assert_matches!(Error::find(error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
    assert_eq!(Disposition::of(error), Disposition::DeadLetter, "{error}");
    assert_eq!((needs_repair(error), is_transient(error), http_status(error)), (true, false, 500), "{error}");
}

/// Asserts that payments have committed without a claim, and that no retry will repeat them.
pub(crate) async fn assert_paid_once(world: &World, error: &sqlx::Error) {
    assert_eq!((most_payments(world).await, world.claims().await), (1, 0), "{error}");
    assert_outlived(error);
    world.run("UPDATE accounts SET payments = 0").await;
}

/// Asserts that nothing has committed, and that the message will be retried.
pub(crate) async fn assert_retried(world: &World, error: &sqlx::Error) {
    assert_eq!((most_payments(world).await, world.claims().await), (0, 0), "{error}");
    assert_eq!(Disposition::of(error), Disposition::Retry, "{error}");
}
