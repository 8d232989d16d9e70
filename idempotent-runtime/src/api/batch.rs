//! Runs a single-message handler for many messages that share a commit.

use sqlx::{Pool, Transaction};
use tokio::time::Instant;
use tracing::Instrument as _;

use super::batch_results::{Results, Stop};
use super::process::process;
use super::report::{Failed, Finished};
use crate::claim::Claim;
use crate::database::Database;
use crate::outcome::Outcome;
use crate::pipeline::delivery::{Delivery, Mode, Work};
use crate::pipeline::duplicates::Decode;
use crate::pipeline::schedule::Group;
use crate::telemetry;

/// Runs `handler` for each new message in one transaction, and returns one result for each message, in input order.
///
/// `#[idempotent(batch(…))]` generates a call of this function. The handler receives the index of its message. An inner
/// `Ok` is committed, and its message can be acknowledged. Up to 1,000 messages (100,000 on SQLite) share a
/// transaction, and with it their locks, `now()` and any `SET LOCAL`.
///
/// If a message fails, the transaction is rolled back and the others run again in smaller groups. The handler may
/// therefore run more than once for a message, but only one run commits.
///
/// ```
/// # async fn example(pool: sqlx::SqlitePool, events: Vec<(String, i64)>) -> sqlx::Result<()> {
/// use idempotent_runtime::{Claim, deliver_batch};
///
/// let claims = events.iter().map(|(id, _)| Claim::new("billing.grant-credit", id));
/// let results = deliver_batch(&pool, claims, async |tx, index| {
///     let (_, cents) = &events[index];
///     sqlx::query("INSERT INTO credits (cents) VALUES (?)").bind(cents).execute(&mut **tx).await
/// })
/// .await?;
/// assert_eq!(results.len(), events.len());
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// An inner `Err` belongs to one message: it is an `Err` from `claims`, or an error that [`deliver`](crate::deliver)
/// would return. With a [`sequence`](Claim::sequence), the later messages of its entity do not run, and get
/// [`PredecessorFailed`](crate::Error::PredecessorFailed).
///
/// The outer `Err` means that the database failed. Deliver all messages again; those that had committed are skipped.
///
/// # Cancel safety
///
/// Dropping the future has the same effect as the outer `Err`.
pub fn deliver_batch<DB, I, T, E, F>(
    pool: &Pool<DB>,
    claims: I,
    handler: F,
) -> impl Future<Output = Result<Vec<Result<Outcome<T>, E>>, E>>
where
    DB: Database,
    I: IntoIterator<Item = sqlx::Result<Claim>>,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, usize) -> Result<T, E> + Clone,
{
    // Collected first: a future that holds an iterator's closure often cannot be spawned.
    process_batch(pool, claims.into_iter().collect(), None, handler)
}

/// How values are stored and replayed.
pub(super) struct Codec<T> {
    pub(super) encode: fn(&T) -> sqlx::Result<String>,
    pub(super) decode: Decode<T>,
}

pub(super) async fn process_batch<DB, T, E, F>(
    pool: &Pool<DB>,
    claims: Vec<sqlx::Result<Claim>>,
    codec: Option<Codec<T>>,
    handler: F,
) -> Result<Vec<Result<Outcome<T>, E>>, E>
where
    DB: Database,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, usize) -> Result<T, E> + Clone,
{
    let encode = codec.as_ref().map(|codec| codec.encode);
    let mut results = Results::<T, E>::new::<DB>(claims, codec.map(|codec| codec.decode));
    while let Some(group) = results.schedule.next_group() {
        let mut delivery = Delivery::new(&group.claims, Mode::Batch, results.span.clone());
        delivery.replays = encode.is_some();
        let mut started = Vec::new();
        let run = GroupRun {
            group: &group,
            spans: &results.message_spans,
            started: &mut started,
            encode,
            handler: handler.clone(),
        };
        let flow = process(pool, delivery, async move |tx, work| run.call_handlers(tx, work).await);
        let Finished { mut delivery, output } = flow.await;
        match output {
            Ok(None) => results.group_succeeded(&group, &delivery, Vec::new()),
            Ok(Some(values)) => {
                // After the commit, because a duplicate may repeat a message of the same group.
                match DB::load_originals(pool, &mut delivery).await {
                    Ok(()) => results.group_succeeded(&group, &delivery, values),
                    Err(error) => results.abort(Failed::Library(error))?,
                }
            }
            Err(failed) => results.group_failed::<DB>(&group, &delivery, failed, &started)?,
        }
    }
    Ok(results.into_vec())
}

/// One pass of the handler over a group.
struct GroupRun<'a, T, F> {
    group: &'a Group,
    spans: &'a [tracing::Span],
    /// The batch indexes of the messages that the handler was called for.
    started: &'a mut Vec<usize>,
    encode: Option<fn(&T) -> sqlx::Result<String>>,
    handler: F,
}

impl<T, F> GroupRun<'_, T, F> {
    /// Calls the handler for each new message, and stops at the first failure.
    async fn call_handlers<DB, E>(
        self,
        transaction: &mut Transaction<'_, DB>,
        work: &mut Work,
    ) -> Result<Vec<T>, Stop<E>>
    where
        DB: Database,
        F: AsyncFnOnce(&mut Transaction<'_, DB>, usize) -> Result<T, E> + Clone,
    {
        let mut values = Vec::new();
        for (offset, &index) in self.group.indexes.iter().enumerate() {
            if !work.outcomes[offset].is_processed() {
                continue;
            }
            // Outside the transaction, this message's writes would autocommit without its claim.
            if let Some(&previous) = self.started.last()
                && DB::has_ended(transaction).await
            {
                return Err(Stop::Ended { index: previous });
            }

            self.started.push(index);
            let start = Instant::now();
            let handler = self.handler.clone();
            let result = handler(transaction, index).instrument(self.spans[index].clone()).await;
            telemetry::record_handler_time(self.group.claims[offset].consumer, start.elapsed());

            let value = result.map_err(|error| Stop::Failed { index, error: Failed::Handler(error) })?;
            if let Some(encode) = self.encode {
                let json = encode(&value).map_err(|error| Stop::Failed { index, error: Failed::Library(error) })?;
                work.values.push((offset, json));
            }
            values.push(value);
        }
        Ok(values)
    }
}
