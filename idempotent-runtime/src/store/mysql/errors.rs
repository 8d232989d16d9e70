//! The error numbers of MySQL and MariaDB. Their SQLSTATEs are too coarse: an ambiguous column is an "integrity violation".

use sqlx::error::DatabaseError;
use sqlx::mysql::MySqlDatabaseError;

use crate::store::errors::{ErrorClass, ErrorCodes, Fault};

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

    fn fault(error: &dyn DatabaseError) -> Option<Fault> {
        // ER_TRUNCATED_WRONG_VALUE (1292) is left out: MySQL also raises it for unrelated rows when a statement compares
        // a text column with a number. So is WARN_DATA_TRUNCATED (1265), which also reports an unknown enum label.
        const INVALID_VALUE: [u16; 5] = [
            1366, // ER_TRUNCATED_WRONG_VALUE_FOR_FIELD
            1406, // ER_DATA_TOO_LONG
            3140, // ER_INVALID_JSON_TEXT
            3819, // ER_CHECK_CONSTRAINT_VIOLATED
            3988, // ER_IMPOSSIBLE_STRING_CONVERSION (MySQL), in place of 1366 for a bound value
        ];
        // MySQL uses this number for an unrelated error with a different SQLSTATE.
        const MARIADB_CONSTRAINT_FAILED: u16 = 4025;
        const TRANSIENT: [u16; 27] = [
            1020, // ER_CHECKREAD
            1040, // ER_CON_COUNT_ERROR
            1047, // ER_UNKNOWN_COM_ERROR, from a Galera node that is not ready
            1053, // ER_SERVER_SHUTDOWN
            1152, // ER_ABORTING_CONNECTION
            1158, // ER_NET_READ_ERROR
            1159, // ER_NET_READ_INTERRUPTED
            1160, // ER_NET_ERROR_ON_WRITE
            1161, // ER_NET_WRITE_INTERRUPTED
            1203, // ER_TOO_MANY_USER_CONNECTIONS
            1205, // ER_LOCK_WAIT_TIMEOUT
            1213, // ER_LOCK_DEADLOCK
            1226, // ER_USER_LIMIT_REACHED
            1290, // ER_OPTION_PREVENTS_STATEMENT, for `read_only`
            1317, // ER_QUERY_INTERRUPTED
            1412, // ER_TABLE_DEF_CHANGED
            1792, // ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION
            1836, // ER_READ_ONLY_MODE
            1927, // ER_CONNECTION_KILLED (MariaDB)
            1969, // ER_STATEMENT_TIMEOUT (MariaDB)
            3024, // ER_QUERY_TIMEOUT (MySQL)
            3032, // ER_SERVER_OFFLINE_MODE (MySQL)
            3058, // ER_USER_LOCK_DEADLOCK (MySQL)
            3101, // ER_TRANSACTION_ROLLBACK_DURING_COMMIT, a conflict in Group Replication
            3169, // ER_SESSION_WAS_KILLED (MySQL)
            3572, // ER_LOCK_NOWAIT (MySQL)
            // MariaDB has this number, with the same SQLSTATE, for a faulty `CREATE TRIGGER`, which no handler may run.
            4031, // ER_CLIENT_INTERACTION_TIMEOUT (MySQL)
        ];

        let error = error.try_downcast_ref::<MySqlDatabaseError>()?;
        match error.number() {
            number if TRANSIENT.contains(&number) => Some(Fault::Transient),
            MARIADB_CONSTRAINT_FAILED => (error.code() == Some("23000")).then_some(Fault::RejectedValue),
            number => INVALID_VALUE.contains(&number).then_some(Fault::RejectedValue),
        }
    }
}

fn number(error: &sqlx::Error) -> Option<u16> {
    error.as_database_error()?.try_downcast_ref().map(MySqlDatabaseError::number)
}

#[cfg(test)]
#[path = "errors_tests.rs"]
mod tests;
