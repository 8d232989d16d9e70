//! The message and its effect on the database.

use consumer_support::repairs;
use idempotent_runtime::{UnixSeconds, idempotent};
use sqlx::{PgPool, PgTransaction};

pub(crate) const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS accounts (id bigint PRIMARY KEY, cents bigint NOT NULL);
    CREATE TABLE IF NOT EXISTS sqs_dead_letters (message_id text PRIMARY KEY, body bytea, error text)";

/// The consumer name of [`grant_credit`], for `messages_to_repair`. This is its default.
pub(crate) const CONSUMER: &str = concat!(env!("CARGO_PKG_NAME"), ".grant_credit");

#[derive(serde::Deserialize)]
pub(crate) struct CreditGranted {
    pub(crate) id: String,
    account: i64,
    cents: i64,
    granted_at: Option<UnixSeconds>,
}

/// Adds a credit to its account, and returns the new balance.
///
/// The key comes from the body, because a message gets a new `MessageId` when it is sent again or redriven.
///
/// SQS keeps a message for up to 14 days, but every redrive restarts that period. The retention covers five redrives.
/// A message whose `granted_at` is even older becomes a dead letter, because its claim may have been purged.
// Before you deploy a copy, add a `consumer` with a name of your own, and set `CONSUMER` to the same name.
#[idempotent(
    key = "{event.id}",
    retention = "90d",
    occurred_at = "event.granted_at",
    batch(name = "grant_credits", over = "event")
)]
pub(crate) async fn grant_credit(tx: &mut PgTransaction<'_>, event: &CreditGranted) -> sqlx::Result<i64> {
    repairs::check(tx, CONSUMER, &event.id).await?;
    // `fetch_one` fails if the account does not exist. That error is retried, since the account may be created later.
    sqlx::query_scalar("UPDATE accounts SET cents = cents + $1 WHERE id = $2 RETURNING cents")
        .bind(event.cents)
        .bind(event.account)
        .fetch_one(&mut **tx)
        .await
}

/// Stores a dead letter of a queue that has no redrive policy.
pub(crate) async fn store_dead_letter(pool: &PgPool, id: &str, body: &str, error: &sqlx::Error) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO sqs_dead_letters VALUES ($1, $2, $3) ON CONFLICT DO NOTHING")
        .bind(id)
        .bind(body.as_bytes())
        .bind(error.to_string().replace('\0', "\\0")) // PostgreSQL text cannot contain NUL.
        .execute(pool)
        .await?;
    Ok(())
}
