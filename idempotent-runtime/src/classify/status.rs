//! Chooses the HTTP status for a failed request.

use std::error::Error as StdError;

use super::disposition::{Disposition, deciding_cause};
use super::transient::is_transient;
use crate::error::{Error, library_error};

const BAD_REQUEST: u16 = 400;
const CONFLICT: u16 = 409;
const UNPROCESSABLE_CONTENT: u16 = 422;
const INTERNAL_SERVER_ERROR: u16 = 500;
const SERVICE_UNAVAILABLE: u16 = 503;

/// Returns the HTTP status for a failed request that has an `Idempotency-Key`.
///
/// The status is a number, so that it fits every web framework. The guide's [HTTP page](crate::guide::http) has a
/// complete endpoint, and the responses for webhooks, which differ.
///
/// | error | status | the client should |
/// |---|---|---|
/// | [`Error::InProgress`], [`Error::SequenceGap`] | 409 | retry later with the same key |
/// | [`Error::FingerprintMismatch`] | 422 | take it that a request with this key has taken effect, and use a new key only for a separate one |
/// | any other [transient](is_transient) error | 503 | retry later with the same key |
/// | a [dead letter](Disposition::of) that the request caused | 400 | correct the request |
/// | everything else | 500 | report it; a retry is unlikely to help, and [can repeat writes](crate::guide::errors#a-transaction-that-ends-early) |
///
/// The request is the cause of [`Error::MissingKey`], of a rejected timestamp or sequence number, of a value that the
/// database rejects, and of an error marked with [`dead_letter`](crate::dead_letter). The handler is the cause of
/// [`Error::TransactionLost`], [`Error::BatchInterrupted`] and a `replay` value that cannot be stored, so those get 500.
/// So does a [batch](crate::BatchError) in which a message failed, unless the batch's error is transient.
/// With `join`, an outage can cause `TransactionLost` too, which is then transient.
///
/// A foreign key or unique violation gets 500 too, because the library cannot know whose fault it is. If it means that
/// the request is wrong, as with an unknown account, return a `dead_letter` or an error with a status of your own.
///
/// The cause is found through `anyhow`, boxes and `#[error(transparent)]`, as it is for
/// [`is_transient`](is_transient#wrapped-errors).
///
/// ```
/// use idempotent_runtime::{Claim, dead_letter, http_status};
///
/// assert_eq!(http_status(&Claim::new("payments", "").unwrap_err()), 400);
/// assert_eq!(http_status(&dead_letter("no such account")), 400);
/// assert_eq!(http_status(&sqlx::Error::PoolTimedOut), 503);
/// assert_eq!(http_status(&sqlx::Error::RowNotFound), 500);
/// ```
#[must_use]
pub fn http_status(error: &(dyn StdError + 'static)) -> u16 {
    match deciding_cause(error).and_then(library_error) {
        Some(Error::InProgress { .. } | Error::SequenceGap { .. }) => CONFLICT,
        Some(Error::FingerprintMismatch { .. }) => UNPROCESSABLE_CONTENT,
        _ if is_transient(error) => SERVICE_UNAVAILABLE,
        Some(error) if error.is_invalid_message() => BAD_REQUEST,
        None if Disposition::of(error) == Disposition::DeadLetter => BAD_REQUEST,
        _ => INTERNAL_SERVER_ERROR,
    }
}
