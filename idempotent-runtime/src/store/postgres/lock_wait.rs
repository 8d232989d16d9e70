//! Limits how long one statement waits for locks, and leaves the session's settings as they were.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use sqlx::postgres::{PgArguments, PgConnection, PgRow};
use sqlx::query::Query;
use sqlx::{Postgres, Row as _};

/// The shortest `lock_timeout`. Zero would disable it, and even a new row may wait briefly while its table is extended.
const MIN_LOCK_WAIT: Duration = Duration::from_millis(10);

/// What a statement may spend on its own work on Citus, where the timeout covers more than waiting.
const CITUS_WORK_TIME: Duration = Duration::from_secs(1);

/// Whether this process has met a Citus server. sqlx has no place for such state on a connection.
///
/// It only decides which form of a statement is tried first. Both check the server, so the result is the same.
static HAS_SEEN_CITUS: AtomicBool = AtomicBool::new(false);

/// An `INSERT` with a bounded wait, in two forms.
#[derive(Clone, Copy)]
pub(super) struct Bounded {
    /// Sets `lock_timeout` to `$1`, writes and restores the setting, all in one round trip. On Citus it writes nothing,
    /// because `lock_timeout` does not reach the workers.
    pub(super) postgres: &'static str,
    /// Writes, and restores `statement_timeout` to `$1`. The `INSERT` reads no CTE, since Citus would send that to every
    /// worker.
    ///
    /// It must stay an `INSERT ... SELECT`, which makes Citus use two-phase commit. After `VALUES`, the worker commits
    /// first, and keeps the claim even if the handler's writes to a table on the coordinator then fail to commit.
    pub(super) citus: &'static str,
}

/// Builds a [`Bounded`] from the clauses of an `INSERT`, whose parameters start at `$2`.
///
/// `result` must aggregate the returned rows, which makes PostgreSQL finish the `INSERT` before it restores the setting.
macro_rules! bounded {
    (
        into: $into:literal,
        select: $select:literal,
        $(from: $from:literal,)?
        on_conflict: $on_conflict:literal,
        returning: $returning:literal,
        result: $result:literal,
    ) => {
        Bounded {
            postgres: concat!(
                "WITH settings AS MATERIALIZED (
                    SELECT current_setting('lock_timeout') AS previous,
                        set_config('lock_timeout', $1, true),
                        current_setting('citus.version', true) IS NULL AS is_bounded
                ), written AS (
                    INSERT INTO ", $into, "
                    SELECT ", $select, " FROM settings", $(", ", $from,)? " WHERE is_bounded
                    ON CONFLICT ", $on_conflict, "
                    RETURNING ", $returning, "
                )
                SELECT is_bounded, result.*, set_config('lock_timeout', previous, true)
                FROM settings, (SELECT ", $result, " FROM written) AS result"
            ),
            citus: concat!(
                "WITH written AS (
                    INSERT INTO ", $into, "
                    SELECT ", $select, $(" FROM ", $from,)? "
                    ON CONFLICT ", $on_conflict, "
                    RETURNING ", $returning, "
                )
                SELECT ", $result, ", set_config('statement_timeout', $1, true) FROM written"
            ),
        }
    };
}
pub(super) use bounded;

pub(super) type PgQuery = Query<'static, Postgres, PgArguments>;

/// Runs the form of `statement` that suits the server. `bind` adds the statement's own parameters.
pub(super) async fn fetch_bounded(
    connection: &mut PgConnection,
    statement: Bounded,
    lock_wait: Duration,
    bind: impl Fn(PgQuery) -> PgQuery,
) -> sqlx::Result<PgRow> {
    let mut may_be_citus = has_seen_citus();
    // Repeats once, the first time that the process meets Citus.
    loop {
        if may_be_citus && let Some(previous) = set_timeout_on_citus(connection, lock_wait).await? {
            return bind(sqlx::query(statement.citus).bind(previous)).fetch_one(connection).await;
        }
        let query = sqlx::query(statement.postgres).bind(lock_timeout(lock_wait));
        let row = bind(query).fetch_one(&mut *connection).await?;
        if row.try_get("is_bounded")? {
            return Ok(row);
        }
        may_be_citus = true;
        HAS_SEEN_CITUS.store(true, Ordering::Relaxed);
    }
}

/// On Citus, sets `statement_timeout` and returns its previous value. Elsewhere, does nothing.
///
/// That timeout cancels the workers too, but only if an earlier statement set it. After an error, the rollback restores it.
async fn set_timeout_on_citus(connection: &mut PgConnection, lock_wait: Duration) -> sqlx::Result<Option<String>> {
    let sql = "
        SELECT current_setting('statement_timeout'), set_config('statement_timeout', $1, true)
        WHERE current_setting('citus.version', true) IS NOT NULL";
    sqlx::query_scalar(sql).bind(milliseconds(lock_wait + CITUS_WORK_TIME)).fetch_optional(connection).await
}

pub(super) fn has_seen_citus() -> bool {
    HAS_SEEN_CITUS.load(Ordering::Relaxed)
}

/// Formats a wait as a value for `lock_timeout`.
pub(super) fn lock_timeout(lock_wait: Duration) -> String {
    milliseconds(lock_wait.max(MIN_LOCK_WAIT))
}

fn milliseconds(duration: Duration) -> String {
    duration.as_micros().div_ceil(1000).to_string()
}
