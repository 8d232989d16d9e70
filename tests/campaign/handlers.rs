//! One handler body under each of the attribute's delivery modes.

use std::time::Duration;

use idempotent_runtime::{Database, idempotent};
use sqlx::{AssertSqlSafe, Executor, Transaction};
use tokio::time::sleep;

use crate::log::Log;
use crate::message::{Kind, Message};

/// Runs SQL on any database, so that callers need not repeat sqlx's `Executor` bound.
pub(crate) trait Backend: Database {
    async fn run_sql(connection: &mut Self::Connection, sql: String) -> sqlx::Result<()>;
}

impl<DB: Database> Backend for DB
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    async fn run_sql(connection: &mut Self::Connection, sql: String) -> sqlx::Result<()> {
        connection.execute(AssertSqlSafe(sql)).await.map(drop)
    }
}

/// Moves money, locking the accounts in an order that causes deadlocks. One run in 25 fails after its writes.
async fn apply<DB: Backend>(tx: &mut Transaction<'_, DB>, message: &Message, log: &Log) -> sqlx::Result<()> {
    let Message { id, payer, payee, cents } = message;
    // On MySQL, a joined handler must return its errors: after an ignored deadlock, its statements would autocommit.
    let must_return_errors = DB::NAME == "MySQL" && matches!(message.kind(), Kind::Join);
    let ignores_errors = message.ignores_errors() && !must_return_errors;
    let run = fastrand::u32(..);
    log.write(id, format!("run {run}"));
    for sql in [
        format!(
            "INSERT INTO effects (run, message, payer, payee, cents) VALUES ({run}, {id}, {payer}, {payee}, {cents})"
        ),
        format!("UPDATE accounts SET cents = cents - {cents} WHERE id = {payer}"),
        format!("UPDATE accounts SET cents = cents + {cents} WHERE id = {payee}"),
    ] {
        if let Err(error) = DB::run_sql(tx, sql).await {
            log.write(id, format!("statement-error {error}"));
            if !ignores_errors {
                return Err(error);
            }
        }
        sleep(Duration::from_millis(fastrand::u64(..4))).await;
    }
    if message.is_poison() && fastrand::bool() {
        // A database error, which on PostgreSQL also aborts the transaction.
        DB::run_sql(tx, "INSERT INTO accounts VALUES (-1, NULL)".to_owned()).await?;
    }
    if message.is_poison() || fastrand::u8(..25) == 0 { Err(sqlx::Error::RowNotFound) } else { Ok(()) }
}

#[idempotent(key = "{message.id}", retention = "1h", batch(name = "transfer_batch", over = "message"))]
pub(crate) async fn transfer<DB: Backend>(
    tx: &mut Transaction<'_, DB>,
    message: &Message,
    log: &Log,
) -> sqlx::Result<()> {
    apply(tx, message, log).await
}

#[idempotent(
    key = "{message.id}",
    retention = "1h",
    sequence(entity = "{message.payer}", number = "message.id"),
    batch(name = "in_order_batch", over = "message")
)]
pub(crate) async fn in_order<DB: Backend>(
    tx: &mut Transaction<'_, DB>,
    message: &Message,
    log: &Log,
) -> sqlx::Result<()> {
    apply(tx, message, log).await
}

#[idempotent(key = "{message.id}", retention = "1h", each = "message in messages")]
pub(crate) async fn each<DB: Backend>(
    tx: &mut Transaction<'_, DB>,
    messages: Vec<Message>,
    log: &Log,
) -> sqlx::Result<()> {
    for message in &messages {
        apply(tx, message, log).await?;
    }
    Ok(())
}

#[idempotent(key = "{message.id}", retention = "1h", join)]
pub(crate) async fn joined<DB: Backend>(
    tx: &mut Transaction<'_, DB>,
    message: &Message,
    log: &Log,
) -> sqlx::Result<()> {
    apply(tx, message, log).await
}
