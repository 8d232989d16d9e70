//! Handlers that pay several items, each in a nested transaction, and go on if one fails.

use std::time::Duration;

use idempotent_runtime::{Disposition, idempotent};
use sqlx::{Connection as _, Transaction};
use tokio::time::sleep;

use crate::backend::Backend;
use crate::handlers::{FAIL, insert_effect};
use crate::log::Log;
use crate::message::{ITEMS, Message};

/// Records an item under the lock of the payer or the payee in turn, which causes deadlocks. One in ten then violates
/// a `CHECK`.
async fn pay_item<DB: Backend>(
    tx: &mut Transaction<'_, DB>,
    message: &Message,
    run: u32,
    item: u32,
) -> sqlx::Result<()> {
    let account = if item.is_multiple_of(2) { message.payer } else { message.payee };
    DB::run_sql(tx, format!("UPDATE accounts SET cents = cents WHERE id = {account}")).await?;
    DB::run_sql(tx, format!("INSERT INTO items VALUES ({run}, {item})")).await?;
    sleep(Duration::from_millis(fastrand::u64(..4))).await;
    if fastrand::u8(..10) == 0 {
        DB::run_sql(tx, format!("INSERT INTO items VALUES ({run}, -1)")).await?;
    }
    Ok(())
}

/// Forgives an item only if its error is a dead letter, and returns the errors of `begin`, `commit` and `rollback`.
async fn safe_loop<DB: Backend>(tx: &mut Transaction<'_, DB>, message: &Message, log: &Log) -> sqlx::Result<u32> {
    let run = fastrand::u32(..);
    log.write(message.id, format!("run {run}"));
    DB::run_sql(tx, insert_effect(message, run, 0)).await?;
    for item in 0..ITEMS {
        let mut nested = tx.begin().await?;
        match pay_item(&mut nested, message, run, item).await {
            Ok(()) => {
                nested.commit().await?;
                log.write(message.id, format!("item {run} {item}"));
            }
            Err(error) => {
                log.write(message.id, format!("statement-error {error}"));
                if Disposition::of(&error) != Disposition::DeadLetter {
                    return Err(error);
                }
                nested.rollback().await?;
            }
        }
    }
    if fastrand::u8(..25) == 0 { Err(sqlx::Error::RowNotFound) } else { Ok(run) }
}

#[idempotent(key = "{message.id}", retention = "1h", batch(name = "payout_batch", over = "message"))]
pub(crate) async fn payout<DB: Backend>(
    tx: &mut Transaction<'_, DB>,
    message: &Message,
    log: &Log,
) -> sqlx::Result<u32> {
    safe_loop(tx, message, log).await
}

#[idempotent(key = "{message.id}", retention = "1h", join)]
pub(crate) async fn payout_joined<DB: Backend>(
    tx: &mut Transaction<'_, DB>,
    message: &Message,
    log: &Log,
) -> sqlx::Result<u32> {
    safe_loop(tx, message, log).await
}

/// Forgives a failed `begin` too, so once the transaction has ended, each later item commits by itself.
///
/// The caller chooses `run`, because it has to log which run an error belongs to.
#[idempotent(key = "{message.id}", retention = "1h")]
pub(crate) async fn careless_payout<DB: Backend>(
    tx: &mut Transaction<'_, DB>,
    message: &Message,
    run: u32,
    log: &Log,
) -> sqlx::Result<u32> {
    log.write(message.id, format!("run {run}"));
    DB::run_sql(tx, insert_effect(message, run, 0)).await?;
    if fastrand::u8(..5) == 0 {
        // A best-effort write that costs the transaction. On MariaDB, only a deadlock does.
        let sql = if DB::NAME == "SQLite" { "INSERT OR ROLLBACK INTO accounts VALUES (-1, NULL)" } else { FAIL };
        let _ = DB::run_sql(tx, sql.to_owned()).await;
    }
    for item in 0..ITEMS {
        let paid = async {
            let mut nested = tx.begin().await?;
            pay_item(&mut nested, message, run, item).await?;
            nested.commit().await
        };
        match paid.await {
            Ok(()) => log.write(message.id, format!("item {run} {item}")),
            Err(error) => log.write(message.id, format!("statement-error {error}")),
        }
    }
    Ok(run)
}
