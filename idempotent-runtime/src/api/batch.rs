//! Delivers many messages to a single-message handler, with a shared commit.

use sqlx::{Pool, Transaction};

use crate::claim::Claim;
use crate::database::Database;
use crate::flow::batch::{BatchError, process_batch};
use crate::outcome::Outcome;

/// Runs `handler` for each new message in one transaction, and returns each message's outcome, in input order.
///
/// `#[idempotent(batch(…))]` generates a call of this function. The handler receives the index of its message.
/// `Ok` means that every message can be acknowledged. Up to 1,000 messages (100,000 on SQLite) share a
/// transaction, and with it their locks, `now()` and any `SET LOCAL`.
///
/// The results are those of single deliveries in input order. If a message fails, the transaction is rolled back, the
/// messages before it run again and commit, and it then runs alone. The handler may therefore run more than once for a
/// message, but only one run commits. A run that shares its transaction is cancelled after two seconds, and its messages
/// then run alone. The [guide](crate::guide::batches) has the details.
///
/// ```
/// # async fn example(pool: sqlx::SqlitePool, events: Vec<(String, i64)>) -> sqlx::Result<()> {
/// use idempotent_runtime::{Claim, Disposition, deliver_batch, per_message};
///
/// let claims = events.iter().map(|(id, _)| Claim::new("billing.grant_credit", id));
/// let batch = deliver_batch(&pool, claims, async |tx, index| {
///     let (_, cents) = &events[index];
///     sqlx::query("INSERT INTO credits (cents) VALUES (?)").bind(cents).execute(&mut **tx).await
/// })
/// .await;
///
/// // `?` returns if the database failed. Otherwise, each message has a result of its own.
/// for ((id, _), result) in events.iter().zip(per_message(batch)?) {
///     match result.map_err(|error| Disposition::of(&error)) {
///         Ok(_) => println!("acknowledge {id}"),
///         Err(Disposition::Retry) => println!("redeliver {id} after a backoff"),
///         Err(Disposition::DeadLetter) => println!("dead-letter {id}"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// Fails if any message does, although the others commit, or if the database fails. [`per_message`](crate::per_message) tells the two apart.
/// Use it to decide on a retry: this function cannot look into the handler's errors, so they do not make the batch's error
/// [transient](BatchError#retrying-the-whole-batch).
///
/// A message's own error is an `Err` from `claims`, or an error that [`deliver`](crate::deliver)
/// would return. With a [`sequence`](Claim::sequence), the later messages of its entity do not run, and get
/// [`PredecessorFailed`](crate::Error::PredecessorFailed), whose reference lists the exceptions. If a handler ends the
/// transaction, [other messages can fail with it](crate::LossCause#in-a-batch).
///
/// # Panics
///
/// If the handler panics for a message that runs alone, the other messages are finished, and the panic then resumes.
/// The guide says [how to deliver the messages again](crate::guide::batches#when-a-message-fails). With
/// `panic = "abort"`, the process ends before the other messages are finished.
///
/// # Cancel safety
///
/// Dropping the future has the same effect as a failure of the database: deliver all messages again.
pub fn deliver_batch<DB, I, T, E, F>(
    pool: &Pool<DB>,
    claims: I,
    handler: F,
) -> impl Future<Output = Result<Vec<Outcome<T>>, BatchError<T, E>>>
where
    DB: Database,
    I: IntoIterator<Item = sqlx::Result<Claim>>,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, usize) -> Result<T, E> + Clone,
{
    // Collected first: a future that holds an iterator's closure often cannot be spawned.
    process_batch(pool, claims.into_iter().collect(), None, handler)
}
