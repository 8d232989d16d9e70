//! Limits how long one statement waits for locks. InnoDB counts whole seconds.

use std::time::Duration;

use sqlx::mysql::{MySqlConnection, MySqlRow};
use sqlx::{AssertSqlSafe, Executor as _};

use crate::store::interface::{LockWait, Server};

/// Undoes [`limit_session`].
pub(super) const RESTORE_SESSION: &str =
    "SET innodb_lock_wait_timeout = coalesce(@idempotent_wait, @@innodb_lock_wait_timeout), @idempotent_wait = NULL";

/// For MySQL, which has no limit for one statement, and none under a second.
pub(super) fn limit_session(limit: Duration) -> String {
    format!("SET @idempotent_wait = @@innodb_lock_wait_timeout, innodb_lock_wait_timeout = {}", limit.as_secs().max(1))
}

/// Runs an `INSERT` with a limit on each lock wait.
pub(super) async fn fetch_bounded(
    connection: &mut MySqlConnection,
    insert: &str,
    LockWait { server, limit }: LockWait,
) -> sqlx::Result<Vec<MySqlRow>> {
    if server == Server::MariaDb {
        let sql = format!("SET STATEMENT innodb_lock_wait_timeout = {} FOR {insert}", limit.as_secs());
        return connection.fetch_all(AssertSqlSafe(sql)).await;
    }
    let sql = format!("{}; {insert}; {RESTORE_SESSION}", limit_session(limit));
    let result = connection.fetch_all(AssertSqlSafe(sql)).await;
    if result.is_err() {
        // The server skipped the rest of the request.
        connection.execute(RESTORE_SESSION).await?;
    }
    result
}
