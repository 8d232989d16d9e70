//! The main flow: begin, claim, run the handler, commit.
//!
//! These functions are compiled for each handler, and the steps that they await only once. Keep them short;
//! `tests/bench/compile` measures their cost.

use std::pin::pin;

use sqlx::{Pool, Transaction};

use super::call::{Call, DeliveryError, Finished, output_of};
use crate::database::{Database, Dialect as _, Joinable};
use crate::pipeline::attempt::{Attempts, Next};
use crate::pipeline::delivery::{Delivery, Verdict, Work};
use crate::pipeline::nesting::Running;

/// Runs `handler` in a transaction that claims the messages, unless none of them is new.
///
/// The handler's value is returned only after `finish` has committed the transaction that inserted the claims.
///
/// If this future is dropped, so is `attempts`, which rolls back or closes the connection. A `COMMIT` that was already sent
/// may still succeed. Either way, the claims and the handler's writes stay or go together.
pub async fn process<'a, DB, T, E, F>(pool: &Pool<DB>, mut call: Call<'a, T>, handler: F) -> Finished<'a, T, E>
where
    DB: Database,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, &mut Work) -> Result<T, E>,
{
    let mut attempts = Attempts::new(pool, &call.delivery);
    let output = loop {
        let error = match DB::begin_and_claim(&mut attempts, &mut call.delivery).await {
            Ok(Some(mut claimed)) => {
                let Delivery { span, frame, work, .. } = &mut call.delivery;
                let result = Running { span, frame, handler: pin!(handler(&mut claimed.transaction, work)) }.await;
                let result = call.keep_value(result);
                let ended = DB::finish(claimed, &mut call.delivery, Verdict::of(&result)).await;
                break output_of(result, ended);
            }
            Ok(None) => None,
            Err(error) => Some(error),
        };
        match DB::resolve(&mut attempts, &mut call.delivery, error).await {
            Ok(Next::Retry) => {}
            Ok(Next::Skip) => break Ok(None),
            Err(error) => break Err(DeliveryError::Library(error)),
        }
    };
    Finished { call, output }
}

/// Does the work of [`process`] under a savepoint in the caller's transaction.
///
/// `handler` returns the borrow of the transaction with its result. `AsyncFnOnce(&mut X)` would be simpler, but if `X`
/// has a lifetime, the compiler cannot prove that such a closure's future is `Send`.
pub async fn process_joined<'a, 't, X, T, E, F, Fut>(
    transaction: &'t mut X,
    mut call: Call<'a, T>,
    handler: F,
) -> Finished<'a, T, E>
where
    X: Joinable,
    F: FnOnce(&'t mut X, Work) -> Fut,
    Fut: Future<Output = (&'t mut X, Result<T, E>)>,
{
    let has_new_messages = X::Database::claim_in_savepoint(transaction.connection(), &mut call.delivery).await;
    let output = match has_new_messages {
        Ok(true) => {
            let Delivery { span, frame, work, .. } = &call.delivery;
            // Boxed, so that nested handlers stay within the compiler's recursion limit.
            let handler = Box::pin(handler(transaction, work.clone()));
            let (transaction, result) = Running { span, frame, handler }.await;
            let result = call.keep_value(result);
            let ended =
                X::Database::finish_savepoint(transaction.connection(), &mut call.delivery, Verdict::of(&result)).await;
            output_of(result, ended)
        }
        Ok(false) => Ok(None),
        Err(error) => Err(DeliveryError::Library(error)),
    };
    Finished { call, output }
}
