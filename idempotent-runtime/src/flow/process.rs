//! The main flow: begin, claim, run the handler, commit.
//!
//! These functions are compiled for each handler, and the steps that they await only once. Keep them short;
//! `tests/bench/compile` measures their cost.

use std::pin::pin;

use sqlx::{Pool, Transaction};

use super::borrowed::Borrowed;
use super::call::Call;
use crate::database::{BoxedSteps as _, Database, Joinable};
use crate::pipeline::attempt::{Attempts, Next};
use crate::pipeline::delivery::{Delivery, Work};
use crate::pipeline::join::running::Running;
use crate::telemetry::InFlight;

/// Runs `handler` in a transaction that claims the messages, unless none of them is new.
///
/// The handler's value is returned only after `finish` has committed the transaction that inserted the claims.
///
/// If this future is dropped, so is `attempts`, which rolls back or closes the connection. A `COMMIT` that was already sent
/// may still succeed. Either way, the claims and the handler's writes stay or go together.
pub async fn process<'a, DB, T, E, F>(pool: &Pool<DB>, mut call: Call<'a, T, E>, handler: F) -> Call<'a, T, E>
where
    DB: Database,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, &mut Work) -> Result<T, E>,
{
    let mut attempts = Attempts::new(pool, &call.delivery);
    let in_flight = loop {
        let unclaimed = match DB::begin_and_claim(&mut attempts, &mut call.delivery).await {
            Ok(mut claimed) => {
                let Delivery { claims, span, frame, work, .. } = &mut call.delivery;
                let in_flight = InFlight::new(span, claims);
                let result = Running { span, frame, handler: pin!(handler(&mut claimed.transaction, work)) }.await;
                let verdict = call.record_result(result, &in_flight);
                let ended = DB::finish(claimed, &mut call.delivery, verdict).await;
                call.record_step(ended);
                break in_flight;
            }
            Err(unclaimed) => unclaimed,
        };
        let next = DB::resolve(&mut attempts, &mut call.delivery, unclaimed).await;
        let Some(Next::Retry) = call.record_step(next) else { return call };
    };
    attempts.clean_up().await;
    in_flight.finish();
    call
}

/// Does the work of [`process`] under a savepoint in the caller's transaction.
///
/// `handler` returns the borrow of the transaction with its result. `AsyncFnOnce(&mut X)` would be simpler, but if `X`
/// has a lifetime, the compiler cannot prove that such a closure's future is `Send`.
pub async fn process_joined<'a, 't, X, T, E, F, Fut>(
    transaction: &'t mut X,
    mut call: Call<'a, T, E>,
    handler: F,
) -> Call<'a, T, E>
where
    X: Joinable,
    F: FnOnce(Borrowed<'t, X>, Work) -> Fut,
    Fut: Future<Output = (Borrowed<'t, X>, Result<T, E>)>,
{
    let mut transaction = Borrowed::new(transaction);
    let (connection, on_drop) = transaction.split();
    let claimed = X::Database::claim_in_savepoint(connection, &mut call.delivery, on_drop).await;
    if let Some(joined) = call.record_step(claimed).flatten() {
        let Delivery { claims, span, frame, work, .. } = &call.delivery;
        let in_flight = InFlight::new(span, claims);
        // Boxed, so that nested handlers stay within the compiler's recursion limit.
        let mut handler = Box::pin(handler(transaction, work.clone()));
        let (mut transaction, result) = Running { span, frame, handler: handler.as_mut() }.await;
        let verdict = call.record_result(result, &in_flight);
        let (connection, on_drop) = transaction.split();
        let ended = X::Database::finish_savepoint(connection, &call.delivery, joined, on_drop, verdict).await;
        call.record_step(ended);
        in_flight.finish();
    }
    call
}
