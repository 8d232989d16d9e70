//! Limits how long one statement waits for locks, and leaves the session's settings as they were.

use std::time::Duration;

use sqlx::AssertSqlSafe;
use sqlx::postgres::{PgConnection, PgRow};

use super::bind::PgQuery;
use super::citus;
use crate::store::interface::{LockWait, Server};

/// The shortest `lock_timeout`. Zero would disable it, and even a new row may wait briefly while its table is extended.
const MIN_LOCK_WAIT: Duration = Duration::from_millis(10);

/// A condition that is always true, and that PostgreSQL evaluates once, before it reads `written`.
///
/// The array reads `lock_timeout`, sets it to `$1`, and runs the `INSERT` to its end, in that order. The outer call then
/// restores the setting from the first element. Separate statements would cost two more round trips.
const UNDER_LOCK_TIMEOUT: &str = "
    WHERE (SELECT set_config('lock_timeout', (ARRAY[
        current_setting('lock_timeout'),
        set_config('lock_timeout', $1, true),
        ARRAY(SELECT 1 FROM written)::text
    ])[1], true)) IS NOT NULL";

/// Runs a statement of the form `WITH written AS (INSERT …) SELECT … FROM written`, with a limit on each lock wait.
///
/// `bind` adds the statement's own parameters, which start at `$2`.
pub(super) async fn fetch_bounded(
    connection: &mut PgConnection,
    statement: &str,
    lock_wait: LockWait,
    bind: impl FnOnce(PgQuery) -> PgQuery,
) -> sqlx::Result<Vec<PgRow>> {
    let timeout = lock_timeout(lock_wait);
    if lock_wait.server == Server::Citus {
        let query = bind(sqlx::query(AssertSqlSafe(statement)).bind(timeout));
        return citus::fetch_bounded(connection, query, lock_wait.limit).await;
    }
    let sql = AssertSqlSafe([statement, UNDER_LOCK_TIMEOUT].concat());
    bind(sqlx::query(sql).bind(timeout)).fetch_all(connection).await
}

/// Formats a wait as a value for `lock_timeout`.
pub(super) fn lock_timeout(lock_wait: LockWait) -> String {
    lock_wait.limit.max(MIN_LOCK_WAIT).as_micros().div_ceil(1000).to_string()
}
