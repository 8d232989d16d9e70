//! Runs the suite on SQLite.

mod only_sqlite;
#[path = "suite.rs"]
mod suite;

use idempotent_runtime::Disposition::{self, DeadLetter, Retry};
pub(crate) use sqlx::Sqlite as Db;
pub(crate) use sqlx::sqlite::SqliteError as DriverError;
use suite::harness::After;

/// The SQL file that creates the library's tables.
pub(crate) const CREATE_TABLES: &str =
    include_str!("../../idempotent-runtime/migrations/sqlite/0001_create_tables.sql");
/// The `key` column, quoted if necessary.
pub(crate) const KEY: &str = "key";
/// Sets a lock timeout, as an application might.
pub(crate) const SET_LIMIT: &str = "PRAGMA busy_timeout = 7000";
/// Reads the session settings that a delivery must leave unchanged.
pub(crate) const SETTINGS: &str = "SELECT CAST(timeout AS text) FROM pragma_busy_timeout";
/// Session settings that change how transactions are isolated.
pub(crate) const ISOLATION: &[&str] = &["PRAGMA journal_mode = WAL"];
/// Statements, and the state of the transaction after a handler runs one and ignores its result.
pub(crate) const STATEMENTS: &[(&str, After)] = &[
    ("SELECT * FROM missing", After::Open),
    ("CREATE TABLE made (id int)", After::Open),
    ("BEGIN", After::Open),
    ("INSERT OR ROLLBACK INTO effects VALUES (NULL)", After::Lost),
];
/// How many concurrent writers a test may use. Waiting writers poll for the lock only ten times a second.
pub(crate) const WRITERS: u32 = 8;
/// Failing statements and their dispositions. They run after `ERROR_TABLES` and the setup in `errors/disposition.rs`.
pub(crate) const ERRORS: &[(&str, Disposition)] = &[
    ("INSERT INTO typed VALUES (0)", DeadLetter),
    ("INSERT INTO typed VALUES ('text')", DeadLetter),
    ("SELECT zeroblob(3000000000)", DeadLetter),
    ("INSERT INTO exhausted DEFAULT VALUES", Retry),
    ("DELETE FROM parents", Retry),
    ("PRAGMA query_only = 1; DELETE FROM exhausted", Retry),
];
/// Like `ERRORS`, with a value to bind to each statement.
pub(crate) const BOUND_ERRORS: &[(&str, &str, Disposition)] = &[
    ("INSERT INTO parents VALUES (?)", "text", DeadLetter),
    ("INSERT INTO children VALUES (1, ?)", "-1", DeadLetter),
    ("INSERT INTO typed VALUES (?)", "text", DeadLetter),
    ("SELECT zeroblob(?)", "3000000000", DeadLetter),
    ("INSERT INTO parents VALUES (?)", "1", Retry),
];
/// Creates the tables that `ERRORS` and `BOUND_ERRORS` need.
pub(crate) const ERROR_TABLES: &str = "
    CREATE TABLE typed (id int CONSTRAINT [database is locked] CHECK (id > 0)) STRICT;
    CREATE TABLE exhausted (id integer PRIMARY KEY AUTOINCREMENT);
    INSERT INTO exhausted VALUES (9223372036854775807);
    CREATE TABLE restricting (id REFERENCES parents ON DELETE RESTRICT);
    INSERT INTO restricting VALUES (1)";
/// The character that quotes an identifier.
pub(crate) const IDENTIFIER_QUOTE: &str = "\"";
/// Makes the session read-only.
pub(crate) const READ_ONLY: &str = "PRAGMA query_only = 1";
/// Locks the rows of `accounts`, and fails if it would have to wait.
pub(crate) const LOCK_ACCOUNTS_AT_ONCE: &str = "PRAGMA busy_timeout = 0; UPDATE accounts SET cents = 2";
/// A URL at which no database exists.
pub(crate) const NOWHERE: &str = "sqlite:///missing/test.sqlite";

pub(crate) async fn database() -> servers::Database {
    servers::Database::sqlite().await
}
