//! Recognises the errors that pass by themselves.

use std::any::type_name;
use std::error::Error as StdError;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use super::disposition::Disposition;
use crate::error::{Error, LossCause, causes, database_error, library_error};
use crate::store::errors::{Fault, fault};

/// Returns whether the same message is likely to succeed soon, with nothing changed.
///
/// Use it to tell an outage or contention from a failure that someone has to look at, for example to choose between
/// the statuses 503 and 500. To decide whether a message is redelivered at all, use [`Disposition::of`]. That also
/// retries errors that are not transient, such as a foreign key violation, a bad statement or an unknown error.
///
/// These errors are transient:
///
/// - [`Error::InProgress`] and [`Error::CommitUnknown`];
/// - a [`BatchError`](crate::BatchError#retrying-the-whole-batch) in which a message has a transient error;
/// - [`Error::TransactionLost`] from [`join`](crate::join), if a lost connection or a deadlock ended the transaction,
///   or if a transient error kept the library from creating its savepoint. [`LossCause`] tells these from the other
///   cases;
/// - [`sqlx::Error::PoolTimedOut`], [`sqlx::Error::WorkerCrashed`], and the `Elapsed` of a tokio timeout;
/// - [`sqlx::Error::Io`], unless its kind is `InvalidData`, which is how rustls rejects a certificate;
/// - any [`io::Error`] whose kind says that a connection was refused, was lost or timed out, including `UnexpectedEof`;
/// - database errors with one of the codes below. Their text is never read.
///
/// | cause | PostgreSQL | MySQL, MariaDB | SQLite |
/// |---|---|---|---|
/// | deadlock, serialization failure | 40001, 40P01 | 1020, 1213, 3058, 3101 | |
/// | lock timeout | 55P03 | 1205, 3572 | `BUSY`, `LOCKED`, `PROTOCOL` |
/// | table altered after the transaction's first read | | 1412 | |
/// | statement timed out or was cancelled | 57014 | 1317, 1969, 3024 | |
/// | read-only, as after a failover | 25006 | 1290, 1792, 1836 | `READONLY` |
/// | shutting down or not ready | 57P01, 57P02, 57P03 | 1047, 1053, 3032 | |
/// | too many connections | 53300 | 1040, 1203, 1226 | |
/// | lost connection | class 08 (08P01 only if fatal), 25P03, 25P04, 40003, 57P05 | 1152, 1158 to 1161, 1927, 3169, 4031 (MySQL) | |
///
/// An error that is marked with [`dead_letter`](crate::dead_letter) is never transient. A transient error can still
/// repeat, as when a statement always outlasts its timeout, so keep an attempt limit.
///
/// ```
/// use idempotent_runtime::is_transient;
///
/// let error = anyhow::Error::from(sqlx::Error::PoolTimedOut).context("granting credit");
/// assert!(is_transient(error.as_ref()));
/// assert!(!is_transient(&sqlx::Error::RowNotFound));
/// ```
///
/// # Wrapped errors
///
/// The cause is found through `anyhow`, boxes and your own error types. `#[error(transparent)]` hides the
/// [`sqlx::Error`] and exposes only its source, and so does converting an `anyhow::Error` to a box. Database errors, lost
/// connections, timeouts and this library's errors are still recognised. `WorkerCrashed`, and an `Io` error of another
/// kind, such as a failed DNS lookup, then count as unknown errors.
// This is more than advice to callers: the library steers by it too, so a code that becomes transient changes deliveries.
// `pipeline/join/savepoint.rs` takes a transient error for a lost connection or a deadlock, and says so in the error of a `join`.
// `flow/batch/abandoned.rs` keeps waiting after one, and `flow/batch/messages.rs` copies one as a lost connection.
#[must_use]
pub fn is_transient(error: &(dyn StdError + 'static)) -> bool {
    // The outermost recognized error decides.
    Disposition::of(error) == Disposition::Retry
        && causes(error).find_map(is_transient_cause).unwrap_or_else(|| is_timeout(error))
}

/// Works like [`is_transient`] for an error that may borrow. Only its sources can be downcast, as behind `#[error(transparent)]`.
pub(crate) fn is_transient_by_source<E: StdError + ?Sized>(error: &E) -> bool {
    // How sqlx's `Decode`, `ColumnDecode` and `Encode` begin. Their source can be an `UnexpectedEof`, like a lost connection's.
    const BAD_VALUE_PREFIXES: [&str; 3] = [
        "error occurred while decoding: ",
        "error occurred while decoding column ",
        "error occurred while encoding a value: ",
    ];

    let text = error.to_string();
    let may_be_sqlx_error =
        type_name::<E>().starts_with("dyn ") || type_name::<E>().contains(type_name::<sqlx::Error>());
    if may_be_sqlx_error && BAD_VALUE_PREFIXES.iter().any(|prefix| text.starts_with(prefix)) {
        return false;
    }
    error.source().map_or_else(|| is_timeout_text(&text), is_transient)
}

/// Recognises `PoolTimedOut`, which is how a database that is down usually shows, and tokio's `Elapsed`. They have no code
/// and no source, so a transparent wrapper leaves only their text. Unlike a server's message, that is a constant.
fn is_timeout(error: &(dyn StdError + 'static)) -> bool {
    is_timeout_text(&causes(error).last().unwrap_or(error).to_string())
}

fn is_timeout_text(text: &str) -> bool {
    text == sqlx::Error::PoolTimedOut.to_string() || text == "deadline has elapsed"
}

/// Classifies one error in a chain of sources. Returns `None` to leave the decision to its source.
fn is_transient_cause(error: &(dyn StdError + 'static)) -> Option<bool> {
    if let Some(error) = library_error(error) {
        return Some(matches!(
            error,
            Error::InProgress { .. }
                | Error::CommitUnknown { .. }
                | Error::TransactionLost { cause: LossCause::Outage | LossCause::Contention, .. }
        ));
    }
    if let Some(error) = database_error(error) {
        return Some(fault(error) == Some(Fault::Transient));
    }
    if let Some(error) = error.downcast_ref::<io::Error>() {
        if is_connection_failure(error.kind()) {
            return Some(true);
        }
        // The `source` of an `io::Error` skips the error that it wraps.
        return is_transient_cause(error.get_ref()?);
    }
    match sqlx_error(error)? {
        sqlx::Error::Io(error) => Some(error.kind() != ErrorKind::InvalidData),
        sqlx::Error::PoolTimedOut | sqlx::Error::WorkerCrashed => Some(true),
        // A value that ends early is an `UnexpectedEof` too.
        sqlx::Error::ColumnDecode { .. } | sqlx::Error::Decode(_) | sqlx::Error::Encode(_) => Some(false),
        _ => None,
    }
}

/// Downcasts to a `sqlx::Error`, also in a `Box` or an `Arc`, whose `source` skips it.
fn sqlx_error<'e>(error: &'e (dyn StdError + 'static)) -> Option<&'e sqlx::Error> {
    let boxed = || error.downcast_ref::<Box<sqlx::Error>>().map(Box::as_ref);
    let shared = || error.downcast_ref::<Arc<sqlx::Error>>().map(Arc::as_ref);
    error.downcast_ref().or_else(boxed).or_else(shared)
}

fn is_connection_failure(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::BrokenPipe
            | ErrorKind::ConnectionAborted
            | ErrorKind::ConnectionRefused
            | ErrorKind::ConnectionReset
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkDown
            | ErrorKind::NetworkUnreachable
            | ErrorKind::NotConnected
            | ErrorKind::TimedOut
            // How sqlx reports a connection that the server closed.
            | ErrorKind::UnexpectedEof
    )
}
