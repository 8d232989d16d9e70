//! Runs the suite on MariaDB or MySQL. Only MariaDB executes `/*M! … */`, and only MySQL executes `/*!80000 … */`.

mod only_galera;
mod only_mariadb;
mod only_servers;
#[path = "suite.rs"]
mod suite;

use idempotent_runtime::Disposition::{self, DeadLetter, Retry};
pub(crate) use sqlx::MySql as Db;
pub(crate) use sqlx::mysql::MySqlDatabaseError as DriverError;
use suite::harness::After;

/// The SQL file that creates the library's tables.
pub(crate) const CREATE_TABLES: &str = include_str!("../../idempotent-runtime/migrations/mysql/0001_create_tables.sql");
/// The `key` column, quoted if necessary.
pub(crate) const KEY: &str = "`key`";
/// Sets a lock timeout, as an application might.
pub(crate) const SET_LIMIT: &str = "SET innodb_lock_wait_timeout = 60";
/// Reads the session settings that a delivery must leave unchanged.
pub(crate) const SETTINGS: &str = "SELECT concat(@@innodb_lock_wait_timeout, ' ', @@autocommit OR /*M! @@in_transaction */ \
    /*!80000 EXISTS (SELECT 1 FROM performance_schema.events_transactions_current \
    WHERE thread_id = ps_current_thread_id() AND state = 'ACTIVE') */)";
/// Session settings that change how transactions are isolated.
pub(crate) const ISOLATION: &[&str] = &[
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE",
    "SET @none = NULL /*M! , innodb_snapshot_isolation = 1 */",
];
/// Statements, and the state of the transaction after a handler runs one and ignores its result.
pub(crate) const STATEMENTS: &[(&str, After)] = &[
    ("SELECT * FROM missing", After::Open),
    ("CREATE TEMPORARY TABLE made (id int)", After::Open),
    ("CREATE TABLE made (id int)", After::Committed),
    ("TRUNCATE TABLE processed_messages_positions", After::Committed),
    ("SET autocommit = 1", After::Committed),
    ("BEGIN", After::Committed),
    ("LOCK TABLES effects WRITE", After::Committed),
];
/// How many concurrent writers a test may use.
pub(crate) const WRITERS: u32 = 64;
/// Returns the id of the current connection.
pub(crate) const SESSION: &str = "SELECT CAST(connection_id() AS SIGNED)";
/// Counts the connections to a test's database.
pub(crate) const SESSIONS: &str = "SELECT count(*) FROM information_schema.processlist WHERE db = database()";
/// Failing statements and their dispositions. They run after `ERROR_TABLES` and the setup in `errors/disposition.rs`.
pub(crate) const ERRORS: &[(&str, Disposition)] = &[
    ("CREATE TABLE IF NOT EXISTS plans (plan enum('free')); INSERT INTO plans VALUES ('added later')", Retry),
    ("INSERT INTO effects VALUES (repeat('a', 101))", DeadLetter),
    ("INSERT INTO parents VALUES ('2x')", Retry), // the same code as an unknown enum label
    ("UPDATE exhausted SET body = '{' WHERE id = 127", DeadLetter),
    ("INSERT INTO partitioned VALUES (1)", Retry),
    ("INSERT INTO exhausted (name) VALUES ('next')", Retry),
    ("UPDATE exhausted SET id = id + 1 WHERE id = 127", Retry),
    // The number decides, not the text.
    ("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 3819, MESSAGE_TEXT = 'Deadlock found'", DeadLetter),
    ("SIGNAL SQLSTATE '08S01' SET MYSQL_ERRNO = 1153, MESSAGE_TEXT = 'Data too long'", Retry),
    ("SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213, MESSAGE_TEXT = 'Data too long'", Retry),
    ("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = 'Data too long'", Retry),
    ("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1290, MESSAGE_TEXT = 'Data too long'", Retry),
    ("SIGNAL SQLSTATE '22007' SET MYSQL_ERRNO = 1292, MESSAGE_TEXT = 'Data too long'", Retry),
    ("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 3988, MESSAGE_TEXT = 'Data too long'", Retry),
    ("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 4025, MESSAGE_TEXT = 'Data too long'", Retry),
];
/// Like `ERRORS`, with a value to bind to each statement.
pub(crate) const BOUND_ERRORS: &[(&str, &str, Disposition)] = &[
    ("INSERT INTO parents VALUES (?)", "text", DeadLetter),
    ("INSERT INTO children VALUES (1, ?)", "-1", DeadLetter),
    ("INSERT INTO narrow (latin) VALUES (?)", "too long", DeadLetter),
    ("UPDATE exhausted SET body = ? WHERE id = 127", "{", DeadLetter),
    ("INSERT INTO narrow (plan) VALUES (?)", "added later", Retry),
    ("INSERT INTO narrow (day) VALUES (?)", "2026-02-30", Retry),
];
/// Creates the tables that `ERRORS` and `BOUND_ERRORS` need.
pub(crate) const ERROR_TABLES: &str = "
    CREATE TABLE narrow (latin varchar(4) CHARSET latin1, plan enum('free'), day date);
    CREATE TABLE partitioned (id int) PARTITION BY RANGE (id) (PARTITION negative VALUES LESS THAN (0));
    CREATE TABLE exhausted (id tinyint AUTO_INCREMENT PRIMARY KEY, name text, body json);
    INSERT INTO exhausted VALUES (127, 'last', NULL)";
/// The character that quotes an identifier.
pub(crate) const IDENTIFIER_QUOTE: &str = "`";
/// Makes the session read-only.
pub(crate) const READ_ONLY: &str = "SET SESSION TRANSACTION READ ONLY";
/// Locks the rows of `accounts`, and fails if it would have to wait.
pub(crate) const LOCK_ACCOUNTS_AT_ONCE: &str = "SELECT * FROM accounts FOR UPDATE NOWAIT";
/// Error codes, and whether each is transient.
pub(crate) const TRANSIENT_CODES: &[(&str, bool)] = &[
    ("1020", true),
    ("1040", true),
    ("1053", true),
    ("1226", true),
    ("1290", true),
    ("1969", true),
    ("3032", true),
    ("3058", true),
    ("3101", true),
    ("4031", true),
    ("1021", false),
    ("1045", false),
    ("1153", false),
    ("1644", false),
];
/// A URL at which no database exists.
pub(crate) const NOWHERE: &str = "mysql://root@127.0.0.1:1/missing";
/// Sets the time zone of a session.
pub(crate) const ZONES: [&str; 3] =
    ["SET time_zone = '+01:00'", "SET time_zone = '+13:00'", "SET time_zone = '-12:00'"];
/// The seconds until a claim expires.
pub(crate) const SECONDS_LEFT: &str = "TIMESTAMPDIFF(SECOND, UTC_TIMESTAMP(), expires_at)";
/// Turns the clock back: one statement for the database, and one for each session.
pub(crate) const TEN_YEARS_BEHIND: [&str; 2] = ["DO 0", "SET timestamp = UNIX_TIMESTAMP(SYSDATE(6)) - 87600 * 3600"];
/// Makes the deletion of the claim `90` wait for the row of `gate`.
pub(crate) const GATED_DELETE: &str = "
    CREATE TRIGGER gated BEFORE DELETE ON processed_messages FOR EACH ROW
    IF OLD.`key` = '90' THEN DELETE FROM gate WHERE id = 1; END IF";
/// Counts the sessions that have reached that row.
pub(crate) const AT_THE_GATE: &str =
    "SELECT count(*) FROM information_schema.processlist WHERE db = database() AND info LIKE 'DELETE FROM gate%'";

pub(crate) async fn database() -> servers::Database {
    servers::Database::mariadb().await
}

/// Returns the statement that terminates a connection.
pub(crate) fn kill(session: i64) -> String {
    format!("KILL {session}")
}

/// Returns a statement that fails with this number and text.
pub(crate) fn raise(code: &str, text: &str) -> String {
    format!("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = {code}, MESSAGE_TEXT = '{text}'")
}
