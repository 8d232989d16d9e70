//! What a batch returns if not every message succeeded.

use std::error::Error as StdError;
use std::fmt::{self, Debug, Display, Formatter};

use crate::error::Error;
use crate::error::retry_forms::transient_batch_failure;
use crate::outcome::Outcome;

/// How many errors `Debug` prints. Each may have a backtrace.
const MAX_DEBUG_ERRORS: usize = 3;

/// The error of a batch: some of its messages failed, or the database did. Other messages may have committed.
///
/// To acknowledge, retry or dead-letter each message, pass the call's result to [`per_message`].
///
/// `?` converts it to [`sqlx::Error`], to `anyhow::Error` and to a box. For an error type of your own, which must implement
/// `Display`, write `.map_err(sqlx::Error::from)?`. It never prints a value that the handler returned.
///
/// # Retrying the whole batch
///
/// If you deliver the whole batch again, the messages that had committed are skipped, but one that always fails holds up
/// the others.
///
/// For the whole batch, [`Disposition::of`](crate::Disposition::of) says `Retry` even if a message is a dead letter. It
/// says `DeadLetter` if a redelivery would hide an error of this library that is
/// [reported only once](crate::guide::errors#a-transaction-that-ends-early). A failure of the database is the error's
/// source, so [`Error::find`] and [`is_transient`](crate::is_transient) recognise it.
///
/// Unless it is a dead letter, the error is also transient if a message's error is. An error that the handler returns counts
/// only in a function that `batch(…)` generates, and only if it implements `Error`, or is a box or an `anyhow::Error`. It may
/// not count if its type is generic, as `AppError<T>` is. Otherwise, as with [`deliver_batch`](crate::deliver_batch), read each
/// result.
pub struct BatchError<T, E>(pub(super) Failed<T, E>);

pub(super) enum Failed<T, E> {
    Database(sqlx::Error),
    Messages {
        /// At least one is an error.
        results: Vec<Result<Outcome<T>, E>>,
        /// A copy of the first error that a redelivery would hide, as the source. That cannot be one of the results,
        /// because `anyhow::Error` and boxes do not implement `Error`.
        reported_once: Option<sqlx::Error>,
        /// Set if one of the results is a transient error. It is the source if there is no other.
        transient: Option<sqlx::Error>,
    },
}

/// Returns the source that stands for a transient error among the results.
pub(super) fn transient_source() -> sqlx::Error {
    transient_batch_failure("a message of the batch has a transient error".to_owned())
}

/// Makes the batch's error transient if `is_transient` accepts a message's error.
///
/// # Errors
///
/// Fails if `batch` is an error.
pub fn mark_if_transient<T, E>(
    mut batch: Result<Vec<Outcome<T>>, BatchError<T, E>>,
    is_transient: impl Fn(&E) -> bool,
) -> Result<Vec<Outcome<T>>, BatchError<T, E>> {
    if let Err(BatchError(Failed::Messages { results, transient, .. })) = &mut batch
        && results.iter().any(|result| result.as_ref().is_err_and(&is_transient))
    {
        *transient = Some(transient_source());
    }
    batch
}

/// Turns the result of a batch into one result for each message, in input order.
///
/// Acknowledge a message whose result is `Ok`, and ask [`Disposition::of`](crate::Disposition::of) about the others.
/// [`deliver_batch`](crate::deliver_batch) has an example.
///
/// **Use this only if you read every result.** It returns `Ok` even if messages have failed, so code that reads no results
/// would acknowledge them. Such code must use the batch's own result, which is `Ok` only if no message failed.
///
/// # Errors
///
/// Fails if the database did, which is no message's fault. Deliver all messages again; those that had committed are
/// skipped.
// It returns an iterator because the compiler warns if one is not used.
pub fn per_message<T, E: From<sqlx::Error>>(
    batch: Result<Vec<Outcome<T>>, BatchError<T, E>>,
) -> Result<impl ExactSizeIterator<Item = Result<Outcome<T>, E>>, E> {
    let results = match batch {
        Ok(outcomes) => outcomes.into_iter().map(Ok).collect(),
        Err(BatchError(Failed::Messages { results, .. })) => results,
        Err(BatchError(Failed::Database(error))) => return Err(error.into()),
    };
    Ok(results.into_iter())
}

/// Returns each error with its message's index.
fn errors<T, E>(results: &[Result<T, E>]) -> Vec<(usize, &E)> {
    results.iter().enumerate().filter_map(|(index, result)| Some((index, result.as_ref().err()?))).collect()
}

impl<T, E: Display> Display for BatchError<T, E> {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let (results, reported_once) = match &self.0 {
            Failed::Database(error) => return Display::fmt(error, formatter),
            Failed::Messages { results, reported_once, .. } => (results, reported_once),
        };
        let errors = errors(results);
        write!(formatter, "{} of {} messages failed (`per_message` has each result); ", errors.len(), results.len())?;
        match (reported_once, errors[0]) {
            (Some(error), _) => write!(formatter, "a redelivery would hide this error: {error}"),
            // With `#`, anyhow prints its causes.
            (None, (index, error)) => write!(formatter, "the first is at index {index}: {error:#}"),
        }
    }
}

// A derive would require `T: Debug`, and put the handler's values into logs.
impl<T, E: Debug> Debug for BatchError<T, E> {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let mut tuple = formatter.debug_tuple("BatchError");
        match &self.0 {
            Failed::Database(error) => tuple.field(error).finish(),
            Failed::Messages { results, .. } => {
                let errors = errors(results);
                if errors.len() > MAX_DEBUG_ERRORS {
                    tuple.field(&&errors[..MAX_DEBUG_ERRORS]).finish_non_exhaustive()
                } else {
                    tuple.field(&errors).finish()
                }
            }
        }
    }
}

impl<T, E: Debug + Display> StdError for BatchError<T, E> {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match &self.0 {
            Failed::Database(error)
            | Failed::Messages { reported_once: Some(error), .. }
            | Failed::Messages { transient: Some(error), .. } => Some(error),
            Failed::Messages { .. } => None,
        }
    }
}

/// Keeps the disposition, and whether the error is transient. The result is the database's failure, an error that is
/// reported only once, or else [`Error::BatchFailed`].
impl<T, E: Display> From<BatchError<T, E>> for sqlx::Error {
    fn from(error: BatchError<T, E>) -> Self {
        match error.0 {
            Failed::Database(error) | Failed::Messages { reported_once: Some(error), .. } => error,
            Failed::Messages { transient: Some(_), .. } => transient_batch_failure(error.to_string()),
            Failed::Messages { .. } => Error::BatchFailed { description: error.to_string() }.into(),
        }
    }
}
