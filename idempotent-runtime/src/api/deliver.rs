//! Delivers messages on a pool, without the attribute.

use sqlx::{Pool, Transaction};

use super::process::process;
use crate::claim::Claim;
use crate::database::Database;
use crate::outcome::{Batch, Outcome};
use crate::telemetry;

/// Runs `handler` in a transaction that claims the message, unless an earlier delivery has claimed it.
///
/// `#[idempotent]` writes a call of this function. It commits what the handler has done if the handler returns `Ok`,
/// and rolls it back otherwise. `Ok` means: acknowledge the message.
///
/// The transaction belongs to this function. If the handler ends it, with COMMIT, with DDL on MySQL, or on
/// PostgreSQL by ignoring a failed statement, the caller gets [`Error::TransactionLost`](crate::Error::TransactionLost). Out of reach is what such a
/// handler writes afterwards on PostgreSQL and SQLite: it commits by itself. Leave the savepoint or cursor
/// `idempotent_claim` alone, also with `CLOSE ALL`. A handler that changes the schema or the role of its session has to
/// set them back, since the next claim would go to another table: on PostgreSQL, use `SET LOCAL`. With `replay`, it sets
/// them back before it returns.
///
/// ```
/// # async fn example(pool: sqlx::SqlitePool) -> sqlx::Result<()> {
/// use idempotent_runtime::{Claim, deliver};
///
/// let claim = Claim::new("billing.grant-credit", "evt_1")?.sender("stripe");
/// let outcome = deliver(&pool, &claim, async |tx| -> sqlx::Result<u64> {
///     let update = sqlx::query("UPDATE accounts SET cents = cents + 500 WHERE id = 7").execute(&mut **tx);
///     Ok(update.await?.rows_affected())
/// });
/// println!("{}", outcome.await?.as_str());
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// The handler's, the database's, and [`Error`](crate::Error) inside `sqlx::Error`.
pub async fn deliver<DB, T, E, F>(pool: &Pool<DB>, claim: &Claim, handler: F) -> Result<Outcome<T>, E>
where
    DB: Database,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>) -> Result<T, E>,
{
    let batch = process(pool, std::slice::from_ref(claim), async move |tx, _| handler(tx).await).await;
    delivered(claim, batch)
}

/// The end of a delivery of one message.
///
/// # Errors
///
/// As [`deliver`].
pub fn delivered<T, E>(claim: &Claim, batch: Result<Batch<T>, E>) -> Result<Outcome<T>, E> {
    telemetry::delivered(claim, batch.map(Batch::one))
}

/// Runs `handler` once for all `messages` that are new, in their order, and in one transaction that claims them together.
/// The others are left out. Of several with one key, the first is new.
///
/// `#[idempotent(each = "…")]` does the same. Where the call is spawned, this function takes owned messages only, and
/// the attribute borrowed ones, too. Each entity of a [`sequence`](Claim::sequence) costs two
/// statements at most, and each message that comes too late another. Messages with one key have to be of one entity.
/// Fingerprints are not compared.
///
/// # Errors
///
/// As [`deliver`]. One message without a key refuses the whole batch, and the error names its index.
pub async fn deliver_each<DB, M, T, E, F>(pool: &Pool<DB>, messages: Vec<(Claim, M)>, handler: F) -> Result<Batch<T>, E>
where
    DB: Database,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, Vec<M>) -> Result<T, E>,
{
    let (mut claims, messages) = messages.into_iter().unzip::<_, _, Vec<_>, Vec<_>>();
    claims.iter_mut().enumerate().for_each(|(index, claim)| claim.index = Some(index));
    let result = process(pool, &claims, async move |tx, outcomes| handler(tx, new_ones(messages, outcomes)).await);
    telemetry::delivered_each(&claims, result.await)
}

/// The messages of a batch that the handler gets.
#[must_use]
pub fn new_ones<M>(messages: Vec<M>, outcomes: &[Outcome<()>]) -> Vec<M> {
    let new = messages.into_iter().zip(outcomes).filter(|(_, outcome)| outcome.is_processed());
    new.map(|(message, _)| message).collect()
}
