//! Makes sure that a crash cannot undo the claim that made a message a duplicate.
//!
//! InnoDB releases a transaction's locks before it flushes the commit, so a duplicate can see a claim that is not yet on
//! disk. Committing a write afterwards flushes the redo log up to that point, and concurrent duplicates share the flush
//! through group commit. The write is unnecessary with a synced binary log, whose two-phase commit flushes first.

use sqlx::{AssertSqlSafe, Executor as _, MySqlConnection, Row as _};

use super::dialect::{MYSQL_RESTORE_WAIT, mariadb_only, mysql_only};
use super::sql::{RESTORE_AUTOCOMMIT, key_literals};
use crate::store::rows::PrimaryKey;

/// The settings under which a commit is durable before it is visible. These are cheap enough to read each time.
const HAS_SYNCED_BINLOG: &str = concat!(
    "@@log_bin AND @@sql_log_bin AND @@sync_binlog = 1 AND @@innodb_flush_log_at_trx_commit IN (1, 3) ",
    mariadb_only!("AND NOT (@@rpl_semi_sync_master_enabled AND @@rpl_semi_sync_master_wait_point = 'AFTER_COMMIT')"),
);

/// Checks the remaining conditions, once for each connection and after it has committed a write.
///
/// That write must have gone through two-phase commit, which a `binlog-ignore-db` filter prevents. Galera, InnoDB's own
/// binary log, and a replica that is awaited only after the commit all rule out the shortcut.
const DETECT_TWO_PHASE_COMMIT: &str = concat!(
    "SET @idempotent_two_phase = 0;
    SET @idempotent_two_phase = coalesce(",
    mariadb_only!("@@last_gtid <> ''"),
    mysql_only!(
        "(SELECT variable_value > 0 FROM performance_schema.session_status WHERE variable_name = 'Handler_prepare')"
    ),
    ", 0) AND NOT EXISTS (SELECT 1 FROM ",
    mariadb_only!("information_schema.global_variables"),
    mysql_only!("performance_schema.global_variables"),
    " WHERE (variable_name = 'wsrep_on' AND variable_value = 'ON')
        OR (variable_name = 'binlog_storage_engine' AND variable_value <> '') ",
    mysql_only!("OR (variable_name LIKE 'rpl_semi_sync_%_wait_point' AND variable_value = 'AFTER_COMMIT')"),
    ")",
);

/// Inserts and deletes a row if `@idempotent_sync` is set. The row expires last, beyond the gaps that deleting old
/// claims locks.
const WRITE_SYNC_ROW: &str = concat!(
    mariadb_only!("SET STATEMENT innodb_lock_wait_timeout = 5 FOR"),
    " INSERT INTO processed_messages (consumer, sender, `key`, processed_at, expires_at, token)
    SELECT 'idempotent', 'sync', connection_id(), UTC_TIMESTAMP(6), '9999-12-31', 0 FROM DUAL WHERE @idempotent_sync;
    DELETE FROM processed_messages
    WHERE consumer = 'idempotent' AND sender = 'sync' AND `key` = CONVERT(connection_id() USING ascii)
        AND @idempotent_sync",
);

fn needs_sync() -> String {
    format!("({HAS_SYNCED_BINLOG} AND @idempotent_two_phase) IS NOT TRUE")
}

/// Returns whether a claim exists. If it does, it is durable and the transaction has ended.
pub(super) async fn confirm_duplicate(connection: &mut MySqlConnection, claim: PrimaryKey<'_>) -> sqlx::Result<bool> {
    let sql = format!(
        "SELECT {} AS needs_sync FROM processed_messages WHERE (consumer, sender, `key`) = ({}); \
         ROLLBACK; \
         {RESTORE_AUTOCOMMIT}; \
         {MYSQL_RESTORE_WAIT}",
        needs_sync(),
        key_literals(claim)
    );
    let rows = connection.fetch_all(AssertSqlSafe(sql)).await?;
    let Some(row) = rows.first() else { return Ok(false) };
    if row.try_get("needs_sync")? {
        roll_back_and_sync(connection).await?;
    }
    Ok(true)
}

/// Rolls back, and commits a write if the server's settings call for it.
pub(super) async fn roll_back_and_sync(connection: &mut MySqlConnection) -> sqlx::Result<()> {
    let sql = format!(
        "ROLLBACK; \
         SET autocommit = 0, @idempotent_sync = {}; \
         {WRITE_SYNC_ROW}; \
         COMMIT; \
         {RESTORE_AUTOCOMMIT}; \
         SELECT {HAS_SYNCED_BINLOG} AND @idempotent_two_phase IS NULL AS should_detect",
        needs_sync()
    );
    let rows = connection.fetch_all(AssertSqlSafe(sql)).await?;
    if rows.last().ok_or(sqlx::Error::RowNotFound)?.try_get("should_detect")? {
        match connection.execute(DETECT_TWO_PHASE_COMMIT).await {
            // If the server refuses to answer, the connection keeps syncing.
            Ok(_) | Err(sqlx::Error::Database(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Adds the write to the open transaction, so that its commit flushes the log even if it wrote nothing else.
pub(super) async fn sync_on_commit(connection: &mut MySqlConnection) -> sqlx::Result<()> {
    let sql = format!("SET @idempotent_sync = {}; {WRITE_SYNC_ROW}", needs_sync());
    connection.execute(AssertSqlSafe(sql)).await.map(drop)
}
