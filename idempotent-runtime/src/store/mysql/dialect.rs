//! SQL fragments that only one of MySQL and MariaDB executes.
//!
//! sqlx does not say which server it is connected to, so both get the same text, and executable comments select the
//! parts that apply.

use std::time::Duration;

/// Marks SQL that MySQL executes and MariaDB ignores.
macro_rules! mysql_only {
    ($sql:literal) => {
        concat!("/*!80000 ", $sql, " */")
    };
}

/// Marks SQL that MariaDB executes and MySQL ignores.
macro_rules! mariadb_only {
    ($sql:literal) => {
        concat!("/*M!100500 ", $sql, " */")
    };
}
pub(super) use {mariadb_only, mysql_only};

/// MariaDB replies once for all statements between these two, which is faster than a reply for each.
pub(super) const MARIADB_BEGIN_BLOCK: &str = mariadb_only!("BEGIN NOT ATOMIC");
pub(super) const MARIADB_END_BLOCK: &str = mariadb_only!("END");

/// Returns a prefix that limits the lock wait of one statement, rounded down to seconds.
pub(super) fn mariadb_limit_wait(lock_wait: Duration) -> String {
    format!(mariadb_only!("SET STATEMENT innodb_lock_wait_timeout = {} FOR"), lock_wait.as_secs())
}

/// Returns further assignments for a `SET`, which limit the session's lock wait until [`MYSQL_RESTORE_WAIT`].
///
/// MySQL has no limit for one statement, and none under a second.
pub(super) fn mysql_limit_wait(lock_wait: Duration) -> String {
    format!(
        mysql_only!(", @idempotent_wait = @@innodb_lock_wait_timeout, innodb_lock_wait_timeout = {}"),
        lock_wait.as_secs().max(1)
    )
}

/// This must be the last statement of its request, the only place where MariaDB accepts an empty one.
pub(super) const MYSQL_RESTORE_WAIT: &str = mysql_only!(
    "SET innodb_lock_wait_timeout = coalesce(@idempotent_wait, @@innodb_lock_wait_timeout), @idempotent_wait = NULL"
);
