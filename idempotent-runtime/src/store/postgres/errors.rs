//! PostgreSQL's SQLSTATEs.

use sqlx::error::DatabaseError;
use sqlx::postgres::{PgDatabaseError, PgSeverity};

use crate::store::errors::{ErrorClass, ErrorCodes, Fault};

impl ErrorCodes for sqlx::Postgres {
    fn classify(error: &sqlx::Error) -> ErrorClass {
        let error = error.as_database_error().and_then(|error| error.try_downcast_ref::<PgDatabaseError>());
        let Some(error) = error.filter(|error| error.severity() == PgSeverity::Error) else {
            return ErrorClass::Unknown;
        };
        match error.code() {
            // serialization_failure, deadlock_detected
            "40001" | "40P01" => ErrorClass::Conflict,
            // lock_not_available, query_canceled
            "55P03" | "57014" => ErrorClass::Busy,
            // undefined_table, undefined_column, no unique index for ON CONFLICT
            "42P01" | "42703" | "42P10" => ErrorClass::MissingTable,
            "25P01" => ErrorClass::NoTransaction,
            // in_failed_sql_transaction; and a missing savepoint, which is only looked for in a transaction, and aborts it
            "25P02" | "3B001" => ErrorClass::TransactionAborted,
            // raise_exception, and insufficient_privilege for a row and not the whole table
            "P0001" => ErrorClass::RowRejected,
            "42501" if error.routine() == Some("ExecWithCheckOptions") => ErrorClass::RowRejected,
            "25006" => ErrorClass::ReadOnly,
            // An operator ended the session, or Citus lost a worker. Either can happen after the commit.
            code if code.starts_with("57") || code.starts_with("08") => ErrorClass::Unknown,
            _ => ErrorClass::Refused,
        }
    }

    fn is_sentinel_missing(error: &sqlx::Error) -> bool {
        let code = error.as_database_error().and_then(DatabaseError::code);
        // invalid_cursor_name, invalid_savepoint_specification, no_active_sql_transaction
        matches!(code.as_deref(), Some("34000" | "3B001" | "25P01"))
    }

    fn fault(error: &dyn DatabaseError) -> Option<Fault> {
        const INVALID_VALUE: [&str; 7] = [
            "22001", // string_data_right_truncation
            "22007", // invalid_datetime_format
            "22008", // datetime_field_overflow
            "22009", // invalid_time_zone_displacement_value
            "22021", // character_not_in_repertoire, such as NUL in text
            "22P02", // invalid_text_representation
            "22P05", // untranslatable_character, such as \u0000 in jsonb
        ];
        const CHECK_VIOLATION: &str = "23514";
        const PROGRAM_LIMIT_EXCEEDED: &str = "54000";
        const TRANSIENT: [&str; 13] = [
            "25006", // read_only_sql_transaction
            "25P03", // idle_in_transaction_session_timeout
            "25P04", // transaction_timeout
            "40001", // serialization_failure
            "40003", // statement_completion_unknown
            "40P01", // deadlock_detected
            "53300", // too_many_connections
            "55P03", // lock_not_available
            "57014", // query_canceled
            "57P01", // admin_shutdown
            "57P02", // crash_shutdown
            "57P03", // cannot_connect_now
            "57P05", // idle_session_timeout
        ];
        const CONNECTION_EXCEPTION: &str = "08";
        const PROTOCOL_VIOLATION: &str = "08P01";

        let error = error.try_downcast_ref::<PgDatabaseError>()?;
        match error.code() {
            // PgBouncer closes connections with this code. PostgreSQL also raises it for a parameter that was not bound.
            PROTOCOL_VIOLATION => (error.severity() == PgSeverity::Fatal).then_some(Fault::Transient),
            code if code.starts_with(CONNECTION_EXCEPTION) || TRANSIENT.contains(&code) => Some(Fault::Transient),
            // An unknown enum label shares its code with malformed text, but may only be waiting for its migration.
            _ if matches!(error.routine(), Some("enum_in" | "enum_recv")) => None,
            // A missing partition and the wraparound stop use these codes too, but name no constraint or index.
            CHECK_VIOLATION | PROGRAM_LIMIT_EXCEEDED => error.constraint().map(|_| Fault::RejectedValue),
            code => INVALID_VALUE.contains(&code).then_some(Fault::RejectedValue),
        }
    }
}

#[cfg(test)]
#[path = "errors_tests.rs"]
mod tests;
