//! Runs the suite on PostgreSQL.

mod only_postgres;
mod only_servers;
#[path = "suite.rs"]
mod suite;

use idempotent_runtime::Disposition::{self, DeadLetter, Retry};
pub(crate) use sqlx::Postgres as Db;
pub(crate) use sqlx::postgres::PgDatabaseError as DriverError;
use suite::harness::After;

/// The SQL file that creates the library's tables.
pub(crate) const CREATE_TABLES: &str =
    include_str!("../../idempotent-runtime/migrations/postgres/0001_create_tables.sql");
/// The `key` column, quoted if necessary.
pub(crate) const KEY: &str = "key";
/// Sets a lock timeout, as an application might.
pub(crate) const SET_LIMIT: &str = "SET lock_timeout = '1min'";
/// Reads the session settings that a delivery must leave unchanged.
pub(crate) const SETTINGS: &str = "SELECT current_setting('lock_timeout')";
/// Session settings that change how transactions are isolated.
pub(crate) const ISOLATION: &[&str] =
    &["SET default_transaction_isolation = 'repeatable read'", "SET default_transaction_isolation = 'serializable'"];
/// Statements, and the state of the transaction after a handler runs one and ignores its result.
pub(crate) const STATEMENTS: &[(&str, After)] =
    &[("CREATE TABLE made (id int)", After::Open), ("BEGIN", After::Open), ("SELECT * FROM missing", After::Lost)];
/// How many concurrent writers a test may use.
pub(crate) const WRITERS: u32 = 64;
/// Returns the id of the current connection.
pub(crate) const SESSION: &str = "SELECT pg_backend_pid()::bigint";
/// Counts the connections to a test's database.
pub(crate) const SESSIONS: &str = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()";
/// Failing statements and their dispositions. They run after `ERROR_TABLES` and the setup in `errors/disposition.rs`.
pub(crate) const ERRORS: &[(&str, Disposition)] = &[
    ("INSERT INTO effects VALUES (repeat('a', 101))", DeadLetter),
    ("INSERT INTO indexed SELECT string_agg(md5(n::text), '') FROM generate_series(1, 150) AS n", DeadLetter),
    ("CREATE TYPE plan AS ENUM ('free'); SELECT 'added later'::plan", Retry),
    ("SELECT 'soon'::date", DeadLetter),
    ("SELECT '2026-02-30'::date", DeadLetter),
    (r"SELECT convert_from('\x00', 'UTF8')", DeadLetter),
    (r#"SELECT '"\u0000"'::jsonb"#, DeadLetter),
    ("INSERT INTO partitioned VALUES (1)", Retry),
    ("SELECT nextval('exhausted')", Retry),
    ("INSERT INTO outgrown DEFAULT VALUES", Retry),
    ("SELECT 1 / count(*) FROM children", Retry),
    ("SET lock_timeout = 'soon'", Retry),
    ("DO $$ BEGIN SET LOCAL transaction_read_only = on; DELETE FROM parents; END $$", Retry),
    // The code of the wraparound stop.
    ("DO $$ BEGIN RAISE 'not accepting commands' USING ERRCODE = '54000'; END $$", Retry),
    // The code decides, not the text.
    ("DO $$ BEGIN RAISE 'deadlock detected' USING ERRCODE = '22001'; END $$", DeadLetter),
    ("DO $$ BEGIN RAISE 'value too long' USING ERRCODE = '23001'; END $$", Retry),
    ("DO $$ BEGIN RAISE 'value too long' USING ERRCODE = '40P01'; END $$", Retry),
    ("DO $$ BEGIN RAISE 'value too long' USING ERRCODE = '40001'; END $$", Retry),
];
/// Like `ERRORS`, with a value to bind to each statement.
pub(crate) const BOUND_ERRORS: &[(&str, &str, Disposition)] = &[
    ("INSERT INTO parents VALUES ($1::int)", "text", DeadLetter),
    ("INSERT INTO children VALUES (1, $1::int)", "-1", DeadLetter),
    ("INSERT INTO narrow VALUES ($1)", "too long", DeadLetter),
    ("INSERT INTO narrow VALUES ($1)", "\0", DeadLetter),
    ("SELECT $1::date", "soon", DeadLetter),
    ("SELECT $1::date", "2026-02-30", DeadLetter),
    ("SELECT $1::jsonb", "{", DeadLetter),
    ("SELECT $1::jsonb", r#""\u0000""#, DeadLetter),
    ("INSERT INTO parents VALUES ($1::int)", "2147483648", Retry),
];
/// Creates the tables that `ERRORS` and `BOUND_ERRORS` need.
pub(crate) const ERROR_TABLES: &str = "
    CREATE TABLE narrow (name varchar(4));
    CREATE TABLE partitioned (id int) PARTITION BY RANGE (id);
    CREATE TABLE indexed (name text PRIMARY KEY);
    CREATE SEQUENCE exhausted MAXVALUE 2;
    SELECT setval('exhausted', 2);
    CREATE SEQUENCE wide START 2147483648;
    CREATE TABLE outgrown (id int DEFAULT nextval('wide'))";
/// The character that quotes an identifier.
pub(crate) const IDENTIFIER_QUOTE: &str = "\"";
/// Makes the session read-only.
pub(crate) const READ_ONLY: &str = "SET default_transaction_read_only = on";
/// Locks the rows of `accounts`, and fails if it would have to wait.
pub(crate) const LOCK_ACCOUNTS_AT_ONCE: &str = "SELECT * FROM accounts FOR UPDATE NOWAIT";
/// Error codes, and whether each is transient.
pub(crate) const TRANSIENT_CODES: &[(&str, bool)] = &[
    ("08006", true),
    ("40001", true),
    ("53300", true),
    ("57014", true),
    ("57P03", true),
    ("08P01", false),
    ("28P01", false),
    ("40002", false),
    ("53100", false),
    ("57P04", false),
];
/// A URL at which no database exists.
pub(crate) const NOWHERE: &str = "postgres://postgres@127.0.0.1:1/missing";
/// Sets the time zone of a session.
pub(crate) const ZONES: [&str; 3] =
    ["SET TIME ZONE 'Europe/Berlin'", "SET TIME ZONE 'Pacific/Kiritimati'", "SET TIME ZONE 'Etc/GMT+12'"];
/// The seconds until a claim expires.
pub(crate) const SECONDS_LEFT: &str = "extract(epoch FROM expires_at - clock_timestamp())::bigint";
/// Turns the clock back: one statement for the database, and one for each session.
pub(crate) const TEN_YEARS_BEHIND: [&str; 2] = [
    "CREATE FUNCTION clock_timestamp() RETURNS timestamptz LANGUAGE sql \
         AS $$ SELECT pg_catalog.clock_timestamp() - interval '87600 hours' $$; \
     CREATE FUNCTION statement_timestamp() RETURNS timestamptz LANGUAGE sql AS $$ SELECT public.clock_timestamp() $$",
    "SET search_path = public, pg_catalog",
];
/// Makes the deletion of the claim `90` wait for the row of `gate`.
pub(crate) const GATED_DELETE: &str = "
    CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN DELETE FROM gate; RETURN OLD; END $$;
    CREATE TRIGGER gated BEFORE DELETE ON processed_messages FOR EACH ROW WHEN (OLD.key = '90') EXECUTE FUNCTION pass()";
/// Counts the sessions that have reached that row.
pub(crate) const AT_THE_GATE: &str =
    "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'transactionid'";

pub(crate) async fn database() -> servers::Database {
    servers::Database::postgres().await
}

/// Returns the statement that terminates a connection.
pub(crate) fn kill(session: i64) -> String {
    format!("SELECT pg_terminate_backend({session})")
}

/// Returns a statement that fails with this code and text.
pub(crate) fn raise(code: &str, text: &str) -> String {
    format!("DO $$ BEGIN RAISE '{text}' USING ERRCODE = '{code}'; END $$")
}
