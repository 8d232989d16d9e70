//! The message and its effect on the database.

use consumer_support::repairs;
use idempotent_runtime::idempotent;
use sqlx::PgTransaction;

pub(crate) const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS accounts (id bigint PRIMARY KEY, cents bigint NOT NULL)";

/// The consumer name of [`grant_credit`], for `messages_to_repair`. This is its default.
pub(crate) const CONSUMER: &str = concat!(env!("CARGO_PKG_NAME"), ".grant_credit");

#[derive(serde::Deserialize)]
pub(crate) struct CreditGranted {
    pub(crate) id: String,
    account: i64,
    cents: i64,
}

/// Adds a credit to its account, and returns the new balance.
///
/// There is no `retention`, because a stream without `max_age` can redeliver at any time. To limit the table,
/// state one, add `occurred_at` to reject older messages, and spawn `purge_every`.
// Before you deploy a copy, add a `consumer` with a name of your own, and set `CONSUMER` to the same name.
#[idempotent(key = "{event.id}", batch(name = "grant_credits", over = "event"))]
pub(crate) async fn grant_credit(tx: &mut PgTransaction<'_>, event: &CreditGranted) -> sqlx::Result<i64> {
    repairs::check(tx, CONSUMER, &event.id).await?;
    // `fetch_one` fails if the account does not exist. That error is retried, since the account may be created later.
    sqlx::query_scalar("UPDATE accounts SET cents = cents + $1 WHERE id = $2 RETURNING cents")
        .bind(event.cents)
        .bind(event.account)
        .fetch_one(&mut **tx)
        .await
}
