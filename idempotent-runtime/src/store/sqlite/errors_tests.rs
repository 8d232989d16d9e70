//! The class of every result code. `fault` accepts only the driver's own errors, so the SQLite suite tests it.

use std::borrow::Cow;
use std::error::Error as StdError;

use sqlx::Sqlite;
use sqlx::error::{BoxDynError, DatabaseError, ErrorKind};

use crate::store::errors::ErrorClass::{DatabaseLocked, MissingTable, ReadOnly, Refused, RowRejected, Unknown};
use crate::store::errors::ErrorCodes as _;
use crate::store::errors::tests::{LASTING, advice};
use crate::store::schema::Schema as _;

#[derive(Debug, thiserror::Error)]
#[error("code {0}")]
struct Code(u32);

impl DatabaseError for Code {
    fn code(&self) -> Option<Cow<'_, str>> {
        Some(self.0.to_string().into())
    }

    fn message(&self) -> &'static str {
        "text"
    }

    fn as_error(&self) -> &(dyn StdError + Send + Sync + 'static) {
        self
    }

    fn as_error_mut(&mut self) -> &mut (dyn StdError + Send + Sync + 'static) {
        self
    }

    fn into_error(self: Box<Self>) -> BoxDynError {
        self
    }

    fn kind(&self) -> ErrorKind {
        ErrorKind::Other
    }
}

#[test]
fn an_extended_code_has_the_class_of_its_primary_code() {
    for primary in 1..=28 {
        let class = match primary {
            1 => MissingTable,
            5 => DatabaseLocked,
            8 => ReadOnly,
            19 => RowRejected,
            _ => Refused,
        };
        for code in [primary, primary + 256, primary + 512, primary + 3072] {
            let error = Code(code).into();
            assert_eq!(Sqlite::classify(&error), class, "{code}");
            assert_eq!(Sqlite::is_sentinel_missing(&error), primary == 1, "{code}");
            assert_eq!(Sqlite::is_contention(&Code(code)), [5, 6].contains(&primary), "{code}");
        }
    }
    assert_eq!(Sqlite::classify(&sqlx::Error::WorkerCrashed), Unknown);
    assert!(!Sqlite::is_sentinel_missing(&sqlx::Error::WorkerCrashed));
}

#[test]
fn the_code_of_another_driver_is_not_taken_for_sqlites() {
    for code in [5, 18] {
        assert_eq!(advice(&Code(code).into()), LASTING, "{code}");
    }
}
