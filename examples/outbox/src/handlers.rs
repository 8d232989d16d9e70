//! The two halves of a transfer.
//!
//! Neither states a `retention`, because the stream keeps a message without limit, and a redrive can come at any time.
//! Even a deposit whose sender saw a timeout may have arrived.

use anyhow::Context as _;
use consumer_support::repairs;
use idempotent_runtime::{Outcome, dead_letter, idempotent};
use serde::Deserialize;
use sqlx::PgTransaction;

use crate::bank::{BANKS, Bank};
use crate::outbox::{self, Deposit};

/// The consumer name of [`pay`], for `messages_to_repair`. This is its default.
pub(crate) const PAY_CONSUMER: &str = concat!(env!("CARGO_PKG_NAME"), ".pay");
/// Must match `consumer` in the attribute of [`credit`].
pub(crate) const CREDIT_CONSUMER: &str = "outbox.take";

const NO_BALANCE: &str = "the `balance` table is empty: insert the opening balance";

#[derive(Deserialize)]
struct Payment {
    id: String,
    to: String,
    cents: u32,
}

/// Parses a message, and passes it to the handler for its subject.
pub(crate) async fn dispatch(bank: &Bank, subject: &str, payload: &[u8]) -> anyhow::Result<Outcome<()>> {
    let json = str::from_utf8(payload).map_err(dead_letter)?;
    match subject.split_once('.') {
        Some((_, "pay")) => pay(&bank.pool, bank, &serde_json::from_str(json).map_err(dead_letter)?).await,
        Some((_, "deposit")) => credit(&bank.pool, &serde_json::from_str(json).map_err(dead_letter)?).await,
        _ => Err(dead_letter("the subject must end in `.pay` or `.deposit`").into()),
    }
}

/// Debits the balance, and adds a deposit to the outbox. The claim, the debit and the deposit commit together.
// Before you deploy a copy, give each handler a `consumer` with a name of your own, and set its constant to that name.
#[idempotent(key = "{payment.id}")]
async fn pay(tx: &mut PgTransaction<'_>, bank: &Bank, payment: &Payment) -> anyhow::Result<()> {
    repairs::check(tx, PAY_CONSUMER, &payment.id).await?;
    if !BANKS.contains(&payment.to.as_str()) {
        return Err(dead_letter(format!("unknown bank {:?}", payment.to)).into());
    }
    let cents = i64::from(payment.cents);
    let balance: Option<i64> =
        sqlx::query_scalar("SELECT cents FROM balance FOR UPDATE").fetch_optional(&mut **tx).await?;
    if balance.context(NO_BALANCE)? < cents {
        return Err(dead_letter("insufficient funds").into());
    }
    sqlx::query("UPDATE balance SET cents = cents - $1").bind(cents).execute(&mut **tx).await?;
    outbox::add(tx, bank, &payment.to, cents).await?;
    Ok(())
}

/// Credits a deposit from the other bank.
#[idempotent(key = "{deposit.id}", consumer = "outbox.take")]
async fn credit(tx: &mut PgTransaction<'_>, deposit: &Deposit) -> anyhow::Result<()> {
    repairs::check(tx, CREDIT_CONSUMER, &deposit.id).await?;
    if deposit.cents < 0 {
        return Err(dead_letter("`cents` must not be negative").into());
    }
    let update = sqlx::query("UPDATE balance SET cents = cents + $1").bind(deposit.cents).execute(&mut **tx).await?;
    anyhow::ensure!(update.rows_affected() > 0, NO_BALANCE);
    Ok(())
}
