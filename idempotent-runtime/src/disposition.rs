//! Decides whether a failed message is retried or dead-lettered.

use std::error::Error as StdError;

use sqlx::error::DatabaseError;

use crate::error::{Error, causes, database_error};

/// What to do with a message whose delivery ended in an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Disposition {
    /// Deliver it again, after a pause: the same may succeed.
    Retry,
    /// Put it aside for a person: the same would fail again.
    DeadLetter,
}

impl Disposition {
    /// Decides by the error and its sources.
    ///
    /// A dead letter is what the message itself is to blame for: this library's [`MissingKey`](Error::MissingKey),
    /// [`Expired`](Error::Expired), [`FingerprintMismatch`](Error::FingerprintMismatch) and the like, values that cannot be
    /// encoded, decoded or stored, and rows that a unique key or a CHECK refuses. Everything else is retried: what the
    /// database or the network is to blame for, `RowNotFound` and foreign keys, since the row may come later, and errors
    /// of your own.
    ///
    /// `#[error(transparent)]` of `thiserror` hides a `sqlx::Error` from `source`, and with it what could not be decoded.
    /// Give the variant a text of its own.
    #[must_use]
    pub fn of(error: &(dyn StdError + 'static)) -> Self {
        let is_permanent = match Error::find(error) {
            Some(own) => matches!(
                own,
                Error::MissingKey { .. }
                    | Error::Expired { .. }
                    | Error::FingerprintMismatch { .. }
                    | Error::TransactionLost { claim_kept: true, .. }
                    | Error::NumberTooLarge { .. }
                    | Error::ValueTooLarge { .. }
            ),
            None => causes(error).any(|cause| {
                use sqlx::Error::{ColumnDecode, Decode, Encode};
                matches!(cause.downcast_ref(), Some(ColumnDecode { .. } | Decode(_) | Encode(_)))
                    || database_error(cause).is_some_and(is_about_data)
            }),
        };
        if is_permanent { Self::DeadLetter } else { Self::Retry }
    }
}

/// Whether the database refuses a value for what it is. A foreign key is another matter: the message that has to come
/// first may be late.
fn is_about_data(error: &dyn DatabaseError) -> bool {
    // MySQL's own codes where SQLSTATE does not say so: too large, truncated, incorrect, refused by a CHECK.
    #[cfg(feature = "mysql")]
    if matches!(
        error.try_downcast_ref().map(sqlx::mysql::MySqlDatabaseError::number),
        Some(1153 | 1265 | 1366 | 3819 | 4025)
    ) {
        return true;
    }
    let code = error.code().unwrap_or_default();
    let refused = if code.len() == 5 {
        // SQLSTATE: data exception, integrity constraint violation, limit exceeded.
        ["22", "23", "54"].iter().any(|class| code.starts_with(class))
    } else {
        // SQLite's own codes: too big, constraint, mismatch.
        code.parse::<u32>().is_ok_and(|code| matches!(code & 0xFF, 18..=20))
    };
    // What ON DELETE RESTRICT says on PostgreSQL from 18 on, and on SQLite, where triggers of the application say it too.
    refused && !error.is_foreign_key_violation() && !["23001", "1811"].contains(&&*code)
}
