//! Translates errors from the library's own statements.

use crate::error::Error;
use crate::store::interface::{Failure, Store};

/// Translates an error from claiming a message.
pub(crate) fn map_claim_error<DB: Store>(error: sqlx::Error, consumer: &'static str) -> sqlx::Error {
    match DB::classify(&error) {
        Failure::Busy => Error::InProgress { consumer }.into(),
        _ => map_table_error::<DB>(error),
    }
}

/// Translates a missing table or column to [`Error::NotMigrated`].
pub(crate) fn map_table_error<DB: Store>(error: sqlx::Error) -> sqlx::Error {
    match DB::classify(&error) {
        Failure::MissingTable => Error::NotMigrated { source: error }.into(),
        _ => error,
    }
}
