//! The error numbers of MySQL and MariaDB. Their SQLSTATEs are too coarse: an ambiguous column is an "integrity violation".

use sqlx::error::DatabaseError;
use sqlx::mysql::MySqlDatabaseError;

use crate::store::errors::{ErrorClass, ErrorCodes};

impl ErrorCodes for sqlx::MySql {
    fn classify(error: &sqlx::Error) -> ErrorClass {
        match number(error) {
            // ER_LOCK_DEADLOCK, ER_CHECKREAD
            Some(1213 | 1020) => ErrorClass::Conflict,
            // ER_LOCK_WAIT_TIMEOUT, ER_LOCK_NOWAIT
            Some(1205 | 3572) => ErrorClass::Busy,
            // ER_SIGNAL_EXCEPTION
            Some(1644) => ErrorClass::RowRejected,
            // ER_DUP_ENTRY
            Some(1062) => ErrorClass::UniqueViolation,
            // ER_NO_SUCH_TABLE, ER_BAD_FIELD_ERROR, ER_KEY_DOES_NOT_EXITS
            Some(1146 | 1054 | 1176) => ErrorClass::MissingTable,
            // ER_OPTION_PREVENTS_STATEMENT, ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION, ER_READ_ONLY_MODE
            Some(1290 | 1792 | 1836) => ErrorClass::ReadOnly,
            _ => ErrorClass::Unknown,
        }
    }

    fn is_sentinel_missing(error: &sqlx::Error) -> bool {
        // ER_SP_DOES_NOT_EXIST, which also covers savepoints
        number(error) == Some(1305)
    }

    fn is_rejected_value(error: &dyn DatabaseError) -> bool {
        // ER_TRUNCATED_WRONG_VALUE (1292) is left out: MySQL also raises it for unrelated rows when a statement compares
        // a text column with a number. So is WARN_DATA_TRUNCATED (1265), which also reports an unknown enum label.
        const INVALID_VALUE: [u16; 4] = [
            1366, // ER_TRUNCATED_WRONG_VALUE_FOR_FIELD
            1406, // ER_DATA_TOO_LONG
            3140, // ER_INVALID_JSON_TEXT
            3819, // ER_CHECK_CONSTRAINT_VIOLATED
        ];
        // MySQL uses this number for an unrelated error with a different SQLSTATE.
        const MARIADB_CONSTRAINT_FAILED: u16 = 4025;

        let Some(error) = error.try_downcast_ref::<MySqlDatabaseError>() else { return false };
        match error.number() {
            MARIADB_CONSTRAINT_FAILED => error.code() == Some("23000"),
            number => INVALID_VALUE.contains(&number),
        }
    }
}

fn number(error: &sqlx::Error) -> Option<u16> {
    error.as_database_error()?.try_downcast_ref().map(MySqlDatabaseError::number)
}
