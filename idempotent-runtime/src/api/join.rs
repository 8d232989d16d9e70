//! Delivers messages in the caller's transaction.
//!
//! The public functions take an async closure that accepts a transaction of any lifetime. The attribute must give the body
//! the caller's exact type, such as `Transaction<'static, _>` or a connection, so it calls the `process_joined_*` forms.

#[cfg(feature = "replay")]
use serde::{Serialize, de::DeserializeOwned};
use sqlx::Transaction;

use super::each::{new_messages, split_claims};
use super::process::process_joined;
#[cfg(feature = "replay")]
use super::replay::{decode, keep_value};
#[cfg(feature = "replay")]
use super::report::report_replayed;
use super::report::{report_each, report_single};
use crate::claim::Claim;
use crate::database::{Database, Joinable};
use crate::outcome::{Batch, Outcome};
use crate::pipeline::delivery::Delivery;

/// Claims the message and runs `handler` in the caller's transaction, unless the message was claimed before.
///
/// This is the equivalent of `#[idempotent(join)]`. It works under a savepoint, and never commits or rolls back
/// `transaction`. A duplicate, a stale message and an error leave nothing behind. Acknowledge the message only after you
/// have committed, whatever the outcome.
///
/// ```
/// # #[cfg(feature = "sqlite")]
/// # async fn example(pool: sqlx::SqlitePool) -> sqlx::Result<()> {
/// use idempotent_runtime::{Claim, join};
///
/// let claim = Claim::new("billing.grant-credit", "evt_1")?;
/// let mut tx = pool.begin().await?;
/// join(&mut tx, &claim, async |tx| {
///     sqlx::query("UPDATE accounts SET cents = cents + 500 WHERE id = 7").execute(&mut **tx).await
/// })
/// .await?;
/// tx.commit().await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// Returns the same errors as [`deliver`](crate::deliver), and rejects a claim that sets [`isolation`](Claim::isolation).
///
/// After [`TransactionLost`](crate::Error::TransactionLost), [`NoTransaction`](crate::Error::NoTransaction) or
/// [`CommitUnknown`](crate::Error::CommitUnknown), the database may have ended `transaction`, as MySQL does after a
/// deadlock. Drop it and start over. After any other error it is still usable, as long as its connection is.
///
/// The handler must return the errors of its statements. MySQL ends the whole transaction on a deadlock, and `join`
/// cannot turn autocommit off in a transaction that it does not own, so later statements would commit by themselves.
///
/// # Cancel safety
///
/// If the future is dropped or the handler panics, **do not commit** `transaction`. It may contain the claim and only
/// part of the handler's writes.
pub async fn join<DB, T, E, F>(
    transaction: &mut Transaction<'_, DB>,
    claim: &Claim,
    handler: F,
) -> Result<Outcome<T>, E>
where
    DB: Database,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>) -> Result<T, E>,
{
    process_joined_single(transaction, claim, move |tx, _| async move {
        let result = handler(tx).await;
        (tx, result)
    })
    .await
}

/// Works like [`join`], and stores the handler's value as [`replay`](crate::replay) does.
///
/// # Errors
///
/// Returns the same errors as [`join`], and [`ValueTooLarge`](crate::Error::ValueTooLarge).
///
/// # Cancel safety
///
/// If the future is dropped, do not commit `transaction`.
#[cfg(feature = "replay")]
pub async fn join_replay<DB, T, E, F>(
    transaction: &mut Transaction<'_, DB>,
    claim: &Claim,
    handler: F,
) -> Result<Outcome<T>, E>
where
    DB: Database,
    T: Serialize + DeserializeOwned,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>) -> Result<T, E>,
{
    process_joined_replay(transaction, claim, move |tx, _| async move {
        let result = handler(tx).await;
        (tx, result)
    })
    .await
}

/// Does the work of [`deliver_each`](crate::deliver_each) in the caller's transaction.
///
/// # Errors
///
/// See [`deliver_each`](crate::deliver_each) and [`join`].
///
/// # Cancel safety
///
/// If the future is dropped, do not commit `transaction`.
pub async fn join_each<DB, M, T, E, F>(
    transaction: &mut Transaction<'_, DB>,
    messages: Vec<(Claim, M)>,
    handler: F,
) -> Result<Batch<T>, E>
where
    DB: Database,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, Vec<M>) -> Result<T, E>,
{
    let (claims, messages) = split_claims(messages);
    process_joined_each(transaction, &claims, move |tx, outcomes| async move {
        let result = handler(tx, new_messages(messages, &outcomes)).await;
        (tx, result)
    })
    .await
}

/// The form of [`join`] that the attribute calls.
///
/// # Errors
///
/// See [`join`].
pub async fn process_joined_single<'t, X, T, E, F, Fut>(
    transaction: &'t mut X,
    claim: &Claim,
    handler: F,
) -> Result<Outcome<T>, E>
where
    X: Joinable,
    E: From<sqlx::Error>,
    F: FnOnce(&'t mut X, Vec<Outcome<()>>) -> Fut,
    Fut: Future<Output = (&'t mut X, Result<T, E>)>,
{
    report_single(process_joined(transaction, Delivery::single(claim), handler, None).await)
}

/// The form of [`join_replay`] that the attribute calls.
///
/// # Errors
///
/// See [`join_replay`].
#[cfg(feature = "replay")]
pub async fn process_joined_replay<'t, X, T, E, F, Fut>(
    transaction: &'t mut X,
    claim: &Claim,
    handler: F,
) -> Result<Outcome<T>, E>
where
    X: Joinable,
    T: Serialize + DeserializeOwned,
    E: From<sqlx::Error>,
    F: FnOnce(&'t mut X, Vec<Outcome<()>>) -> Fut,
    Fut: Future<Output = (&'t mut X, Result<T, E>)>,
{
    let delivery = Delivery::single(claim).with_replay();
    report_replayed(process_joined(transaction, delivery, handler, Some(keep_value)).await, Some(decode))
}

/// The form of [`join_each`] that the attribute calls.
///
/// # Errors
///
/// See [`join_each`].
pub async fn process_joined_each<'t, X, T, E, F, Fut>(
    transaction: &'t mut X,
    claims: &[Claim],
    handler: F,
) -> Result<Batch<T>, E>
where
    X: Joinable,
    E: From<sqlx::Error>,
    F: FnOnce(&'t mut X, Vec<Outcome<()>>) -> Fut,
    Fut: Future<Output = (&'t mut X, Result<T, E>)>,
{
    let Some(delivery) = Delivery::each(claims) else { return Ok(Batch { output: None, outcomes: Vec::new() }) };
    report_each(process_joined(transaction, delivery, handler, None).await)
}
