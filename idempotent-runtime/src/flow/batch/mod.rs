//! Runs a single-message handler for many messages that share a commit.

mod abandoned;
mod error;
mod messages;
mod progress;

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use sqlx::{Pool, Transaction};
use tokio::time::{Instant, error::Elapsed, timeout};
use tracing::Instrument as _;

use self::abandoned::confirm_rollback;
pub use self::error::{BatchError, mark_if_transient, per_message};
use self::messages::{Failure, Group};
use self::progress::Progress;
use super::call::{Call, Codec};
use super::process::process;
use crate::claim::Claim;
use crate::database::Database;
use crate::outcome::Outcome;
use crate::pipeline::batch::contention::Sharing;
use crate::pipeline::batch::group_run::{GroupRun, StopReason};
use crate::pipeline::delivery::{Decision, Delivery, Mode, Verdict, Work};
use crate::store::interface::Condition;
use crate::telemetry;

pub(crate) async fn process_batch<DB, T, E, F>(
    pool: &Pool<DB>,
    claims: Vec<sqlx::Result<Claim>>,
    codec: Option<Codec<T>>,
    handler: F,
) -> Result<Vec<Outcome<T>>, BatchError<T, E>>
where
    DB: Database,
    E: From<sqlx::Error>,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, usize) -> Result<T, E> + Clone,
{
    let codec = codec.as_ref();
    let replays = codec.is_some();
    let mut progress = Progress::<DB, T, E>::new(pool, claims, replays);
    while let Some((group, mut run)) = progress.next_group() {
        let mode = Mode::Batch(group.lock.as_ref());
        let mut delivery = Delivery::new(&group.claims, mode, progress.messages.span.clone());
        delivery.replays = replays;
        let pass = Pass { group: &group, run: &mut run, codec, handler: handler.clone() };
        let call = Call::new(delivery, None);
        let mut finished = process(pool, call, async move |tx, work| pass.run(tx, work).await).await;
        if finished.delivery.work.after_handler.condition == Some(Condition::Unusable) {
            let confirm: BoxFuture<'_, _> = Box::pin(confirm_rollback(pool, &finished.delivery));
            let confirmed = confirm.await;
            finished.record_step(confirmed);
        }
        let delivery = &finished.delivery;
        match finished.output {
            Ok(values) => progress.group_succeeded(&group, &run, delivery, values.unwrap_or_default(), codec),
            Err(error) => progress.group_failed(&group, &run, delivery, error),
        }
    }
    progress.messages.into_result()
}

/// The handler's values, in order. The error is `None` if the pass stopped although nothing had failed.
type PassResult<T, E> = Result<Vec<T>, Option<Failure<E>>>;

/// What the handler's pass over a group needs.
struct Pass<'a, T, F> {
    group: &'a Group,
    run: &'a mut GroupRun,
    codec: Option<&'a Codec<T>>,
    handler: F,
}

impl<T, F> Pass<'_, T, F> {
    /// Prepares the transaction, calls the handlers in it, and undoes the preparation.
    async fn run<DB, E>(mut self, transaction: &mut Transaction<'_, DB>, work: &mut Work) -> PassResult<T, E>
    where
        DB: Database,
        F: AsyncFnOnce(&mut Transaction<'_, DB>, usize) -> Result<T, E> + Clone,
    {
        let values = self.call_handlers(transaction, work).await;
        let closed = self.run.close::<DB>(transaction, &mut work.after_handler.condition, Verdict::of(&values)).await;
        let values = values?;
        closed.map_err(Failure::from)?;
        Ok(values)
    }

    /// Calls the handler for each new message, until the pass has to stop.
    async fn call_handlers<DB, E>(&mut self, transaction: &mut Transaction<'_, DB>, work: &mut Work) -> PassResult<T, E>
    where
        DB: Database,
        F: AsyncFnOnce(&mut Transaction<'_, DB>, usize) -> Result<T, E> + Clone,
    {
        let Self { group, run, codec, handler } = self;
        run.open::<DB>(transaction, group.lock.as_ref()).await.map_err(Failure::from)?;
        if run.stop.is_some() {
            return Err(None);
        }
        let mut values = Vec::new();
        for (offset, &index) in group.indexes.iter().enumerate() {
            if work.decisions[offset] != Decision::Run {
                continue;
            }
            run.started.push(offset);
            let start = Instant::now();
            let handler = handler.clone();
            // Boxed, because a debug build would copy a large body's future on the stack for each function around it.
            let call = Box::pin(async { handler(transaction, index).await }).instrument(group.spans[offset].clone());
            let returned = timeout(run.time_limit(), AssertUnwindSafe(call).catch_unwind()).await;
            telemetry::record_handler_time(group.claims[offset].consumer, start.elapsed());
            work.after_handler.ok_or_timed_out = matches!(returned, Ok(Ok(Ok(_))) | Err(Elapsed { .. }));
            let result = match returned {
                Ok(Ok(result)) => {
                    Codec::keep_value(*codec, result, &group.claims, work, offset).map_err(Failure::Error)
                }
                Ok(Err(payload)) => Err(Failure::Panic(payload)),
                Err(_) => {
                    run.stop = Some(StopReason::Cancelled);
                    return Err(None);
                }
            };

            run.stop = run.examine::<DB>(transaction, start, Verdict::of(&result)).await;
            values.push(result?);
            if run.stop.is_some() && run.sharing != Sharing::Alone {
                return Err(None);
            }
        }
        Ok(values)
    }
}
