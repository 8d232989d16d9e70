//! Makes sure that a crash cannot undo the claim that made a message a duplicate.
//!
//! InnoDB releases a transaction's locks before it flushes the commit, so a duplicate can see a claim that is not yet on
//! disk. Committing a write afterwards flushes the redo log up to that point, and concurrent duplicates share the flush
//! through group commit. The write is unnecessary with a synced binary log, whose two-phase commit flushes first.
//!
//! The order of operations comes from the sources of MariaDB 10.11.18 and MySQL 9.7.2:
//!
//! | step | MariaDB | MySQL |
//! |---|---|---|
//! | locks are released before the flush | `trx_t::commit_in_memory` in `trx0trx.cc` | `trx_commit_in_memory` in `trx0trx.cc` |
//! | the prepared transaction is synced | `trx_prepare` in `trx0trx.cc` | `innobase_flush_logs` in `ha_innodb.cc` |
//! | the binary log is synced before InnoDB commits | `trx_group_commit_leader` in `log.cc` | `ordered_commit` in `binlog.cc` |

use sqlx::{AssertSqlSafe, Executor as _, MySqlConnection, Row as _};

use super::lock_wait::RESTORE_SESSION;
use super::sql::{RESTORE_AUTOCOMMIT, key_literals};
use crate::store::interface::Server;
use crate::store::rows::NewClaim;

/// Inserts and deletes a row if `@idempotent_sync` is set. The row expires last, beyond the gaps that deleting old
/// claims locks.
///
/// With `binlog_format = MIXED`, a `LIMIT` makes the server log the changed rows. It would otherwise log the statement
/// even if that inserts nothing, and the commit would sync the binary log.
fn write_sync_row(server: Server) -> String {
    let limit_wait = if server == Server::MariaDb { "SET STATEMENT innodb_lock_wait_timeout = 5 FOR" } else { "" };
    format!(
        "{limit_wait} INSERT INTO processed_messages (consumer, sender, `key`, processed_at, expires_at, token)
        SELECT 'idempotent', 'sync', connection_id(), UTC_TIMESTAMP(6), '9999-12-31', 0 FROM DUAL
        WHERE @idempotent_sync LIMIT 1;
        DELETE FROM processed_messages
        WHERE consumer = 'idempotent' AND sender = 'sync' AND `key` = CONVERT(connection_id() USING ascii)
            AND @idempotent_sync LIMIT 1"
    )
}

/// Tests for the settings under which a commit is durable before it is visible. These are cheap enough to read each time.
fn has_synced_binlog(server: Server) -> String {
    const IS_SYNCED: &str =
        "@@log_bin AND @@sql_log_bin AND @@sync_binlog = 1 AND @@innodb_flush_log_at_trx_commit IN (1, 3)";
    const WAITS_LATE: &str = "@@rpl_semi_sync_master_enabled AND @@rpl_semi_sync_master_wait_point = 'AFTER_COMMIT'";
    if server == Server::MariaDb { format!("{IS_SYNCED} AND NOT ({WAITS_LATE})") } else { IS_SYNCED.to_owned() }
}

/// Checks the remaining conditions, once for each connection and after it has committed a write.
///
/// That write must have gone through two-phase commit, which a `binlog-ignore-db` filter prevents. Galera, InnoDB's own
/// binary log, and a replica that is awaited only after the commit all rule out the shortcut.
fn detect_two_phase_commit(server: Server) -> &'static str {
    if server == Server::MariaDb {
        "SET @idempotent_two_phase = 0;
        SET @idempotent_two_phase = coalesce(@@last_gtid <> '', 0) AND NOT EXISTS (
            SELECT 1 FROM information_schema.global_variables
            WHERE (variable_name = 'wsrep_on' AND variable_value = 'ON')
                OR (variable_name = 'binlog_storage_engine' AND variable_value <> '')
        )"
    } else {
        "SET @idempotent_two_phase = 0;
        SET @idempotent_two_phase = EXISTS (
            SELECT 1 FROM performance_schema.session_status WHERE variable_name = 'Handler_prepare' AND variable_value > 0
        ) AND NOT EXISTS (
            SELECT 1 FROM performance_schema.global_variables
            WHERE (variable_name = 'wsrep_on' AND variable_value = 'ON')
                OR (variable_name LIKE 'rpl_semi_sync_%_wait_point' AND variable_value = 'AFTER_COMMIT')
        )"
    }
}

fn needs_sync(server: Server) -> String {
    format!("({} AND @idempotent_two_phase) IS NOT TRUE", has_synced_binlog(server))
}

/// On MySQL, a duplicate ends the request that begins the transaction before it has restored the lock wait.
fn restore_settings(server: Server) -> String {
    match server {
        Server::MariaDb => RESTORE_AUTOCOMMIT.to_owned(),
        _ => format!("{RESTORE_AUTOCOMMIT}; {RESTORE_SESSION}"),
    }
}

/// Returns whether another delivery wrote this claim. If so, it is durable and the transaction has ended.
pub(super) async fn confirm_duplicate(
    connection: &mut MySqlConnection,
    server: Server,
    claim: NewClaim<'_>,
) -> sqlx::Result<bool> {
    let sql = format!(
        "SELECT {} AS needs_sync FROM processed_messages WHERE (consumer, sender, `key`) = ({}) AND token <> {}; \
         ROLLBACK; \
         {}",
        needs_sync(server),
        key_literals(claim.primary_key),
        claim.token,
        restore_settings(server)
    );
    let rows = connection.fetch_all(AssertSqlSafe(sql)).await?;
    let Some(row) = rows.first() else { return Ok(false) };
    if row.try_get("needs_sync")? {
        roll_back_and_sync(connection, server).await?;
    }
    Ok(true)
}

/// Rolls back, and commits a write if the server's settings call for it.
pub(super) async fn roll_back_and_sync(connection: &mut MySqlConnection, server: Server) -> sqlx::Result<()> {
    let sql = format!(
        "ROLLBACK; \
         SET autocommit = 0, @idempotent_sync = {}; \
         {}; \
         COMMIT; \
         {}; \
         SELECT {} AND @idempotent_two_phase IS NULL AS should_detect",
        needs_sync(server),
        write_sync_row(server),
        restore_settings(server),
        has_synced_binlog(server)
    );
    let rows = connection.fetch_all(AssertSqlSafe(sql)).await?;
    if rows.last().ok_or(sqlx::Error::RowNotFound)?.try_get("should_detect")? {
        match connection.execute(detect_two_phase_commit(server)).await {
            // If the server refuses to answer, the connection keeps syncing.
            Ok(_) | Err(sqlx::Error::Database(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Adds the write to the open transaction, so that its commit flushes the log even if it wrote nothing else.
pub(super) async fn sync_on_commit(connection: &mut MySqlConnection, server: Server) -> sqlx::Result<()> {
    let sql = format!("SET @idempotent_sync = {}; {}", needs_sync(server), write_sync_row(server));
    connection.execute(AssertSqlSafe(sql)).await.map(drop)
}
