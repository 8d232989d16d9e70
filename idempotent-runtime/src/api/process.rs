//! The main flow: begin, claim, run the handler, commit.
//!
//! These functions are compiled for each handler, and the steps that they await only once. Keep them short.
//! `deliver` has its own copy of the loop in [`process`]; change the two together.

use sqlx::{Pool, Transaction};

use crate::database::{Database, Dialect as _, Joinable};
use crate::outcome::Outcome;
use crate::pipeline::attempt::Next;
use crate::pipeline::delivery::{Delivery, Verdict, Work};
use crate::pipeline::session::Session;

/// The error of a delivery, by its origin.
pub(crate) enum Failed<E> {
    Library(sqlx::Error),
    Handler(E),
}

impl<E> From<sqlx::Error> for Failed<E> {
    fn from(error: sqlx::Error) -> Self {
        Self::Library(error)
    }
}

/// Runs `handler` in a transaction that claims the messages. Returns `None` if no message is new.
///
/// `Some` implies a commit: it is returned only after `finish` has committed the transaction that inserted the claims.
///
/// If this future is dropped, so is `session`, which rolls back or closes the connection. A `COMMIT` that was already sent
/// may still succeed. Either way, the claims and the handler's writes stay or go together.
pub(crate) async fn process<DB, T, E, F>(
    pool: &Pool<DB>,
    delivery: &mut Delivery<'_>,
    handler: F,
) -> Result<Option<T>, Failed<E>>
where
    DB: Database,
    F: AsyncFnOnce(&mut Transaction<'_, DB>, &mut Work) -> Result<T, E>,
{
    let mut session = Session::new(pool, delivery);
    loop {
        let miss = match DB::begin_and_claim(&mut session, delivery).await {
            Ok(mut claimed) => {
                let result = handler(&mut claimed.transaction, &mut delivery.work).await;
                let verdict = Verdict::of(&result);
                DB::finish(claimed, delivery, verdict).await?;
                return result.map(Some).map_err(Failed::Handler);
            }
            Err(miss) => miss,
        };
        match DB::resolve(&mut session, delivery, miss).await? {
            Next::Skip => return Ok(None),
            Next::Retry => {}
        }
    }
}

/// Records a handler's value for `replay`, or fails if it cannot be stored.
type KeepValue<T, E> = fn(Result<T, E>, &mut Work) -> Result<T, E>;

/// Does the work of [`process`] under a savepoint in the caller's transaction.
///
/// `handler` returns the borrow of the transaction with its result. `AsyncFnOnce(&mut X)` would be simpler, but if `X`
/// has a lifetime, the compiler cannot prove that such a closure's future is `Send`.
pub(crate) async fn process_joined<'t, X, T, E, F, Fut>(
    transaction: &'t mut X,
    delivery: &mut Delivery<'_>,
    handler: F,
    keep_value: Option<KeepValue<T, E>>,
) -> Result<Option<T>, Failed<E>>
where
    X: Joinable,
    F: FnOnce(&'t mut X, Vec<Outcome<()>>) -> Fut,
    Fut: Future<Output = (&'t mut X, Result<T, E>)>,
{
    delivery.validate()?;
    let has_new_messages = X::Database::claim_in_savepoint(transaction.connection(), delivery).await?;
    if !has_new_messages {
        return Ok(None);
    }
    let (transaction, mut result) = handler(transaction, delivery.work.outcomes.clone()).await;
    if let Some(keep_value) = keep_value {
        result = keep_value(result, &mut delivery.work);
    }
    let verdict = Verdict::of(&result);
    X::Database::finish_savepoint(transaction.connection(), delivery, verdict).await?;
    result.map(Some).map_err(Failed::Handler)
}
