//! Gives the library's transient errors the forms that services' retry rules know from sqlx.
//!
//! Those rules recognise a lost connection by [`sqlx::Error::Io`], and contention by a database's error code.

use std::borrow::Cow;
use std::error::Error as StdError;
use std::io;

use sqlx::error::{BoxDynError, DatabaseError, ErrorKind};

use crate::error::{Error, LossCause};

/// Turns an error of the library that reports a lost connection into an `Io` error, and leaves any other as it is.
///
/// This is the last step before the caller gets the error. Until then, `Io` means that a request of the library has failed.
pub(crate) fn with_outage_as_io(error: sqlx::Error) -> sqlx::Error {
    match error {
        sqlx::Error::Database(error) if error.try_downcast_ref().is_some_and(is_outage) => as_io(error),
        error => error,
    }
}

/// Builds the error for a batch in which a message has a transient error.
///
/// [`Error::find`] sees [`Error::BatchFailed`] in it, by which a consumer can tell one message's timeout from an outage.
pub(crate) fn transient_batch_failure(description: String) -> sqlx::Error {
    as_io(Box::new(Error::BatchFailed { description }))
}

fn as_io(error: Box<dyn DatabaseError>) -> sqlx::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, Disconnected(error)).into()
}

fn is_outage(error: &Error) -> bool {
    matches!(error, Error::CommitUnknown { .. } | Error::TransactionLost { cause: LossCause::Outage, .. })
}

/// Keeps the library's error in the chain of sources, which skips the error that an [`io::Error`] wraps.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Disconnected(#[source] Box<dyn DatabaseError>);

/// An error of the library with the code by which its database reports contention. Downcasting finds the error.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub(crate) struct Contended {
    pub(crate) error: Error,
    pub(crate) code: &'static str,
}

impl DatabaseError for Contended {
    fn message(&self) -> &str {
        self.error.message()
    }

    fn code(&self) -> Option<Cow<'_, str>> {
        Some(self.code.into())
    }

    fn kind(&self) -> ErrorKind {
        self.error.kind()
    }

    fn as_error(&self) -> &(dyn StdError + Send + Sync + 'static) {
        &self.error
    }

    fn as_error_mut(&mut self) -> &mut (dyn StdError + Send + Sync + 'static) {
        &mut self.error
    }

    fn into_error(self: Box<Self>) -> BoxDynError {
        Box::new(self.error)
    }
}
