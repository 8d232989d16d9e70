//! Limits how long one statement waits for locks, and leaves the session's settings as they were.

use std::time::Duration;

use sqlx::postgres::{PgArguments, PgConnection, PgRow};
use sqlx::query::Query;
use sqlx::{Postgres, Row as _};

/// The shortest `lock_timeout`. Zero would disable it, and even a new row may wait briefly while its table is extended.
const MIN_LOCK_WAIT: Duration = Duration::from_millis(10);

/// What a statement may spend on its own work on Citus, where the timeout covers more than waiting.
const CITUS_WORK_TIME: Duration = Duration::from_secs(1);

/// Wraps an `INSERT` so that it sets `lock_timeout`, writes and restores the setting, all in one round trip.
///
/// The `INSERT` must select `FROM settings WHERE is_bounded`, and number its parameters from `$3`. `$aggregates`
/// aggregates the rows that it returns, which makes PostgreSQL finish the `INSERT` before it restores the setting.
macro_rules! bounded {
    ($insert:literal, $aggregates:literal) => {
        concat!(
            "WITH settings AS MATERIALIZED (
                SELECT current_setting('lock_timeout') AS previous,
                    set_config('lock_timeout', $1, true),
                    $2 OR current_setting('citus.version', true) IS NULL AS is_bounded
            ), written AS (",
            $insert,
            ")
            SELECT is_bounded, result.*, set_config('lock_timeout', previous, true)
            FROM settings, (SELECT ",
            $aggregates,
            " FROM written) AS result"
        )
    };
}
pub(super) use bounded;

pub(super) type PgQuery = Query<'static, Postgres, PgArguments>;

/// Runs a statement that was built with `bounded!`. `bind` adds the statement's own parameters.
pub(super) async fn fetch_bounded(
    connection: &mut PgConnection,
    sql: &'static str,
    lock_wait: Duration,
    bind: impl Fn(PgQuery) -> PgQuery,
) -> sqlx::Result<PgRow> {
    let query = |has_statement_timeout: bool| {
        bind(sqlx::query(sql).bind(milliseconds(lock_wait.max(MIN_LOCK_WAIT))).bind(has_statement_timeout))
    };
    let row = query(false).fetch_one(&mut *connection).await?;
    if row.try_get("is_bounded")? {
        return Ok(row);
    }

    // This is Citus, so nothing was written: `lock_timeout` does not reach its workers. `statement_timeout` cancels
    // them, but only if an earlier statement has set it. After an error, the rollback restores it.
    let previous = replace_statement_timeout(connection, &milliseconds(lock_wait + CITUS_WORK_TIME)).await?;
    let row = query(true).fetch_one(&mut *connection).await?;
    replace_statement_timeout(connection, &previous).await?;
    Ok(row)
}

async fn replace_statement_timeout(connection: &mut PgConnection, timeout: &str) -> sqlx::Result<String> {
    let sql = "SELECT current_setting('statement_timeout'), set_config('statement_timeout', $1, true)";
    sqlx::query_scalar(sql).bind(timeout).fetch_one(connection).await
}

fn milliseconds(duration: Duration) -> String {
    duration.as_micros().div_ceil(1000).to_string()
}
