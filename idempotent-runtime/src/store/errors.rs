//! What the databases' error codes mean.

use sqlx::error::DatabaseError;

use crate::error::Error;

/// The meaning of an error from one of the library's own statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    /// A deadlock or serialization failure rolled the transaction back. An immediate retry may succeed.
    Conflict,
    /// The statement timed out waiting for another transaction.
    Busy,
    /// Another connection has locked the whole database.
    DatabaseLocked,
    /// A unique index rejected the row.
    UniqueViolation,
    /// A trigger or a row-level security policy rejected the row.
    RowRejected,
    /// A table or column does not exist.
    MissingTable,
    /// The statement needs a transaction, and none is open.
    NoTransaction,
    /// A failed statement aborted the transaction, which can only be rolled back.
    TransactionAborted,
    /// The connection cannot write, as after a failover.
    ReadOnly,
    /// The database rejected the statement for another reason.
    Refused,
    /// There is no reply that says whether the statement took effect.
    Unknown,
}

/// The error codes of one database. Errors are told apart by SQLSTATE or number, never by their text.
pub(crate) trait ErrorCodes {
    fn classify(error: &sqlx::Error) -> ErrorClass;

    /// Returns whether a statement failed because its cursor or savepoint is gone.
    fn is_sentinel_missing(error: &sqlx::Error) -> bool;

    /// Returns whether this database rejected a value as too long, malformed or failing a `CHECK`.
    fn is_rejected_value(error: &dyn DatabaseError) -> bool;

    /// Returns whether this database reported contention or an outage. The error may come from any statement.
    fn has_transient_code(error: &dyn DatabaseError) -> bool;
}

/// Applies [`ErrorCodes::is_rejected_value`] to an error from any database.
pub(crate) fn is_rejected_value(error: &dyn DatabaseError) -> bool {
    let databases: &[fn(&dyn DatabaseError) -> bool] = &[
        #[cfg(feature = "postgres")]
        sqlx::Postgres::is_rejected_value,
        #[cfg(feature = "mysql")]
        sqlx::MySql::is_rejected_value,
        #[cfg(feature = "sqlite")]
        sqlx::Sqlite::is_rejected_value,
    ];
    databases.iter().any(|is_rejected| is_rejected(error))
}

/// Applies [`ErrorCodes::has_transient_code`] to an error from any database.
pub(crate) fn has_transient_code(error: &dyn DatabaseError) -> bool {
    let databases: &[fn(&dyn DatabaseError) -> bool] = &[
        #[cfg(feature = "postgres")]
        sqlx::Postgres::has_transient_code,
        #[cfg(feature = "mysql")]
        sqlx::MySql::has_transient_code,
        #[cfg(feature = "sqlite")]
        sqlx::Sqlite::has_transient_code,
    ];
    databases.iter().any(|is_transient| is_transient(error))
}

/// Translates an error from claiming a message.
pub(crate) fn map_claim_error<DB: ErrorCodes>(error: sqlx::Error, consumer: &'static str) -> sqlx::Error {
    match DB::classify(&error) {
        ErrorClass::Busy => Error::InProgress { consumer }.into(),
        _ => map_table_error::<DB>(error),
    }
}

/// Translates a missing table or column to [`Error::NotMigrated`].
pub(crate) fn map_table_error<DB: ErrorCodes>(error: sqlx::Error) -> sqlx::Error {
    match DB::classify(&error) {
        ErrorClass::MissingTable => Error::NotMigrated { source: error }.into(),
        _ => error,
    }
}
