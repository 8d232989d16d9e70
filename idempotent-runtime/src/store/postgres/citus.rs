//! What Citus needs done differently.
//!
//! The statements that insert claims and positions are PostgreSQL's, and must keep the form `INSERT … SELECT`, which makes
//! Citus use two-phase commit. After `VALUES`, the worker commits first, and keeps the claim even if the handler's writes
//! to a table on the coordinator then fail to commit.

use std::time::Duration;

use sqlx::postgres::{PgConnection, PgRow};

use super::bind::PgQuery;
use crate::store::interface::Server;

/// Selects NULL unless the server has loaded Citus.
pub(super) const VERSION: &str = "SELECT current_setting('citus.version', true)";

/// What a statement may spend on its own work, since `statement_timeout` covers more than waiting.
const WORK_TIME: Duration = Duration::from_secs(1);

/// Reads the result of [`VERSION`].
pub(super) fn server(version: &str) -> Server {
    if version.is_empty() { Server::Standard } else { Server::Citus }
}

/// Runs a query under `statement_timeout`, because `lock_timeout` does not reach the workers.
///
/// After an error, the rollback restores the setting.
pub(super) async fn fetch_bounded(
    connection: &mut PgConnection,
    query: PgQuery,
    lock_wait: Duration,
) -> sqlx::Result<Vec<PgRow>> {
    let previous = replace_timeout(connection, &(lock_wait + WORK_TIME).as_millis().to_string()).await?;
    let rows = query.fetch_all(&mut *connection).await?;
    replace_timeout(connection, &previous).await?;
    Ok(rows)
}

async fn replace_timeout(connection: &mut PgConnection, timeout: &str) -> sqlx::Result<String> {
    let sql = "SELECT current_setting('statement_timeout'), set_config('statement_timeout', $1, true)";
    sqlx::query_scalar(sql).bind(timeout).fetch_one(connection).await
}
