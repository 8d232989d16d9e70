//! The main flow: begin, claim, run the handler, commit.
//!
//! These functions are compiled for each handler, and the steps that they await only once. Keep them short;
//! `tests/bench/compile` measures their cost.

use std::pin::pin;

use sqlx::{Pool, Transaction};

use super::report::{Failed, Finished, output_of};
use crate::database::{Database, Dialect as _, Joinable};
use crate::outcome::Outcome;
use crate::pipeline::attempt::Next;
use crate::pipeline::delivery::{Delivery, Verdict, Work};
use crate::pipeline::session::Session;
use crate::telemetry::in_span;

/// Runs `handler` in a transaction that claims the messages, unless none of them is new.
///
/// The handler's value is returned only after `finish` has committed the transaction that inserted the claims.
///
/// If this future is dropped, so is `session`, which rolls back or closes the connection. A `COMMIT` that was already sent
/// may still succeed. Either way, the claims and the handler's writes stay or go together.
pub async fn process<'a, DB, T, E, F>(pool: &Pool<DB>, mut delivery: Delivery<'a>, handler: F) -> Finished<'a, T, E>
where
    DB: Database,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, &mut Work) -> Result<T, E>,
{
    let mut session = Session::new(pool, &delivery);
    let output = loop {
        let miss = match DB::begin_and_claim(&mut session, &mut delivery).await {
            Ok(mut claimed) => {
                let result = in_span(&delivery.span, pin!(handler(&mut claimed.transaction, &mut delivery.work))).await;
                let verdict = Verdict::of(&result);
                let ended = DB::finish(claimed, &mut delivery, verdict).await;
                break output_of(result, ended);
            }
            Err(miss) => miss,
        };
        match DB::resolve(&mut session, &mut delivery, miss).await {
            Ok(Next::Retry) => {}
            Ok(Next::Skip) => break Ok(None),
            Err(error) => break Err(Failed::Library(error)),
        }
    };
    Finished { delivery, output }
}

/// Records a handler's value for `replay`, or fails if it cannot be stored.
type KeepValue<T, E> = fn(Result<T, E>, &mut Work) -> Result<T, E>;

/// Does the work of [`process`] under a savepoint in the caller's transaction.
///
/// `handler` returns the borrow of the transaction with its result. `AsyncFnOnce(&mut X)` would be simpler, but if `X`
/// has a lifetime, the compiler cannot prove that such a closure's future is `Send`.
pub(crate) async fn process_joined<'a, 't, X, T, E, F, Fut>(
    transaction: &'t mut X,
    mut delivery: Delivery<'a>,
    handler: F,
    keep_value: Option<KeepValue<T, E>>,
) -> Finished<'a, T, E>
where
    X: Joinable,
    F: FnOnce(&'t mut X, Vec<Outcome<()>>) -> Fut,
    Fut: Future<Output = (&'t mut X, Result<T, E>)>,
{
    let has_new_messages = X::Database::claim_in_savepoint(transaction.connection(), &mut delivery).await;
    let output = match has_new_messages {
        Ok(true) => {
            // Boxed, so that nested handlers stay within the compiler's recursion limit.
            let run = Box::pin(handler(transaction, delivery.work.outcomes.clone()));
            let (transaction, mut result) = in_span(&delivery.span, run).await;
            if let Some(keep_value) = keep_value {
                result = keep_value(result, &mut delivery.work);
            }
            let verdict = Verdict::of(&result);
            let ended = X::Database::finish_savepoint(transaction.connection(), &delivery, verdict).await;
            output_of(result, ended)
        }
        Ok(false) => Ok(None),
        Err(error) => Err(Failed::Library(error)),
    };
    Finished { delivery, output }
}
