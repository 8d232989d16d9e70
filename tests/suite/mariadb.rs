//! The suite on MariaDB, and on MySQL. Where the two differ, MariaDB alone reads `/*M! … */`, and MySQL alone `/*!80000 … */`.

mod claim_insert_concurrency;
mod commit_unknown;
mod lost_connections;
mod only_galera;
mod only_mariadb;
mod only_servers;
mod purge_concurrency;
mod session_clocks;
#[path = "suite.rs"]
mod suite;

use idempotent_runtime::Disposition::{self, DeadLetter, Retry};
pub(crate) use sqlx::MySql as Db;
use suite::harness::After;

/// What the suite has to know of the database.
pub(crate) const KEY: &str = "`key`";
/// Sets an application's own limit to the wait for locks.
pub(crate) const SET_LIMIT: &str = "SET innodb_lock_wait_timeout = 60";
/// Reads the settings of a session that the library changes for a while.
pub(crate) const SETTINGS: &str = "SELECT concat(@@innodb_lock_wait_timeout, ' ', @@autocommit OR /*M! @@in_transaction */ \
    /*!80000 EXISTS (SELECT 1 FROM performance_schema.events_transactions_current \
    WHERE thread_id = ps_current_thread_id() AND state = 'ACTIVE') */)";
/// Sets how the transactions of a session see each other.
pub(crate) const ISOLATION: &[&str] = &[
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE",
    "SET @none = NULL /*M! , innodb_snapshot_isolation = 1 */",
];
/// What statements whose errors the handler ignores do to its transaction.
pub(crate) const STATEMENTS: &[(&str, After)] = &[
    ("SELECT * FROM missing", After::Open),
    ("CREATE TEMPORARY TABLE made (id int)", After::Open),
    ("CREATE TABLE made (id int)", After::Committed),
    ("TRUNCATE TABLE processed_messages_positions", After::Committed),
    ("SET autocommit = 1", After::Committed),
    ("BEGIN", After::Committed),
    ("LOCK TABLES effects WRITE", After::Committed),
];
/// How many transactions can wait for each other without delay.
pub(crate) const WRITERS: u32 = 64;
/// Names a connection.
pub(crate) const SESSION: &str = "SELECT CAST(connection_id() AS SIGNED)";
/// Counts the connections to a test's database.
pub(crate) const SESSIONS: &str = "SELECT count(*) FROM information_schema.processlist WHERE db = database()";
/// Statements that fail, after G9's tables were made.
pub(crate) const ERRORS: &[(&str, Disposition)] = &[
    ("SELECT 18446744073709551615 + 1", DeadLetter),
    ("INSERT INTO effects VALUES (repeat('a', 101))", DeadLetter),
    ("SIGNAL SQLSTATE '08S01' SET MYSQL_ERRNO = 1153, MESSAGE_TEXT = 'Got a packet that is too large'", DeadLetter),
    // MySQL's, of a CHECK.
    ("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 3819, MESSAGE_TEXT = 'refused'", DeadLetter),
    ("SIGNAL SQLSTATE '23000' SET MYSQL_ERRNO = 1062, MESSAGE_TEXT = 'Deadlock found'", DeadLetter),
    ("SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213, MESSAGE_TEXT = 'Duplicate entry'", Retry),
    ("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = 'Duplicate entry'", Retry),
    ("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1290, MESSAGE_TEXT = 'read only'", Retry),
];
/// Makes a session that may not write.
pub(crate) const READ_ONLY: &str = "SET SESSION TRANSACTION READ ONLY";
/// No database answers here.
pub(crate) const NOWHERE: &str = "mysql://root@127.0.0.1:1/missing";
/// Sets the time zone of a session.
pub(crate) const ZONES: [&str; 3] =
    ["SET time_zone = '+01:00'", "SET time_zone = '+13:00'", "SET time_zone = '-12:00'"];
/// How long a claim is still kept.
pub(crate) const SECONDS_LEFT: &str = "TIMESTAMPDIFF(SECOND, UTC_TIMESTAMP(), expires_at)";
/// Sets the clock of a database, and of a session.
pub(crate) const TEN_YEARS_BEHIND: [&str; 2] = ["DO 0", "SET timestamp = UNIX_TIMESTAMP(SYSDATE(6)) - 87600 * 3600"];
/// Makes the deletion of ten claims take a second.
pub(crate) const SLOW_DELETE: &str =
    "CREATE TRIGGER slow BEFORE DELETE ON processed_messages FOR EACH ROW DO SLEEP(0.1)";
/// Counts the deletions that are under way.
pub(crate) const SLEEPING: &str =
    "SELECT count(*) FROM information_schema.processlist WHERE db = database() AND state = 'User sleep'";

pub(crate) async fn database() -> servers::Database {
    servers::Database::mariadb().await
}

/// Ends a connection.
pub(crate) fn kill(session: i64) -> String {
    format!("KILL {session}")
}
