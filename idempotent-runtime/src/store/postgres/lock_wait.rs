//! Runs the statements that can wait for another delivery.

use std::time::Duration;

use sqlx::SqlSafeStr;
use sqlx::postgres::{PgConnection, PgRow};

use super::bind::PgQuery;
use super::citus;
use crate::store::interface::{LockWait, Server};

/// The shortest `lock_timeout`. Zero would disable it, and even a new row may wait briefly while its table is extended.
const MIN_LOCK_WAIT: Duration = Duration::from_millis(10);

/// Starts a query whose first parameter is the value for `lock_timeout`.
pub(super) fn bounded_query(sql: impl SqlSafeStr, lock_wait: LockWait) -> PgQuery {
    let milliseconds = lock_wait.limit.max(MIN_LOCK_WAIT).as_micros().div_ceil(1000);
    sqlx::query(sql).bind(milliseconds.to_string())
}

/// Runs a [`bounded_query`].
pub(super) async fn fetch_bounded(
    connection: &mut PgConnection,
    query: PgQuery,
    lock_wait: LockWait,
) -> sqlx::Result<Vec<PgRow>> {
    match lock_wait.server {
        Server::Citus => citus::fetch_bounded(connection, query, lock_wait.limit).await,
        _ => query.fetch_all(connection).await,
    }
}
