//! The suite on PostgreSQL.

mod claim_insert_concurrency;
mod commit_unknown;
mod lost_connections;
mod only_postgres;
mod only_servers;
mod purge_concurrency;
mod server_log;
mod session_clocks;
#[path = "suite.rs"]
mod suite;

use idempotent_runtime::Disposition::{self, DeadLetter, Retry};
pub(crate) use sqlx::Postgres as Db;
use suite::harness::After;

/// What the suite has to know of the database.
pub(crate) const KEY: &str = "key";
/// Sets an application's own limit to the wait for locks.
pub(crate) const SET_LIMIT: &str = "SET lock_timeout = '1min'";
/// Reads the settings of a session that the library changes for a while.
pub(crate) const SETTINGS: &str = "SELECT current_setting('lock_timeout')";
/// Sets how the transactions of a session see each other.
pub(crate) const ISOLATION: &[&str] =
    &["SET default_transaction_isolation = 'repeatable read'", "SET default_transaction_isolation = 'serializable'"];
/// What statements whose errors the handler ignores do to its transaction.
pub(crate) const STATEMENTS: &[(&str, After)] =
    &[("CREATE TABLE made (id int)", After::Open), ("BEGIN", After::Open), ("SELECT * FROM missing", After::Lost)];
/// How many transactions can wait for each other without delay.
pub(crate) const WRITERS: u32 = 64;
/// Names a connection.
pub(crate) const SESSION: &str = "SELECT pg_backend_pid()::bigint";
/// Counts the connections to a test's database.
pub(crate) const SESSIONS: &str = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()";
/// Statements that fail, after G9's tables were made.
pub(crate) const ERRORS: &[(&str, Disposition)] = &[
    ("SELECT 1 / 0", DeadLetter),
    ("DO $$ BEGIN RAISE 'index row requires too much' USING ERRCODE = '54000'; END $$", DeadLetter),
    ("INSERT INTO effects VALUES (repeat('a', 101))", DeadLetter),
    ("DO $$ BEGIN RAISE 'deadlock detected' USING ERRCODE = '23505'; END $$", DeadLetter),
    ("DO $$ BEGIN RAISE 'violates RESTRICT' USING ERRCODE = '23001'; END $$", Retry), // from version 18 on
    ("DO $$ BEGIN RAISE 'duplicate key' USING ERRCODE = '40P01'; END $$", Retry),
    ("DO $$ BEGIN RAISE 'duplicate key' USING ERRCODE = '40001'; END $$", Retry),
    ("DO $$ BEGIN SET LOCAL transaction_read_only = on; DELETE FROM parents; END $$", Retry),
];
/// Makes a session that may not write.
pub(crate) const READ_ONLY: &str = "SET default_transaction_read_only = on";
/// No database answers here.
pub(crate) const NOWHERE: &str = "postgres://postgres@127.0.0.1:1/missing";
/// Sets the time zone of a session.
pub(crate) const ZONES: [&str; 3] =
    ["SET TIME ZONE 'Europe/Berlin'", "SET TIME ZONE 'Pacific/Kiritimati'", "SET TIME ZONE 'Etc/GMT+12'"];
/// How long a claim is still kept.
pub(crate) const SECONDS_LEFT: &str = "extract(epoch FROM expires_at - clock_timestamp())::bigint";
/// Sets the clock of a database, and of a session.
pub(crate) const TEN_YEARS_BEHIND: [&str; 2] = [
    "CREATE FUNCTION clock_timestamp() RETURNS timestamptz LANGUAGE sql \
         AS $$ SELECT pg_catalog.clock_timestamp() - interval '87600 hours' $$; \
     CREATE FUNCTION statement_timestamp() RETURNS timestamptz LANGUAGE sql AS $$ SELECT public.clock_timestamp() $$",
    "SET search_path = public, pg_catalog",
];
/// Makes the deletion of ten claims take a second.
pub(crate) const SLOW_DELETE: &str = "\
CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.1); RETURN OLD; END $$;
CREATE TRIGGER slow BEFORE DELETE ON processed_messages FOR EACH ROW EXECUTE FUNCTION slow()";
/// Counts the deletions that are under way.
pub(crate) const SLEEPING: &str =
    "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'";

pub(crate) async fn database() -> servers::Database {
    servers::Database::postgres().await
}

/// Ends a connection.
pub(crate) fn kill(session: i64) -> String {
    format!("SELECT pg_terminate_backend({session})")
}
