//! Shared transactions on MySQL and MariaDB. InnoDB reports a deadlock at once, so lock waits need no limit.

use sqlx::{MySql, MySqlConnection};

use super::sql::literal;
use crate::options::Isolation;
use crate::store::batch::{BatchLock, BatchStore, Boundaries};
use crate::store::interface::{BeginOptions, Server, Store as _};

impl BatchStore for MySql {
    const AUTOCOMMITS_AFTER_END: bool = false;

    async fn share(connection: &mut MySqlConnection, lock: Option<BatchLock>) -> sqlx::Result<Option<Boundaries>> {
        let Some(BatchLock { consumer, wait }) = lock else { return Ok(Some(Boundaries::default())) };
        // Lock names are global to the server, and at most 64 characters long. MySQL waits in whole seconds.
        let sql = format!(
            "SET @idempotent_lock = concat('idempotent_', crc32(database()), '_', crc32({}));
            SELECT get_lock(@idempotent_lock, if(version() LIKE '%MariaDB%', {seconds}, ceil({seconds})))",
            literal(consumer),
            seconds = wait.as_secs_f64(),
        );
        let is_locked = Self::execute(connection, &sql).await? == "1";
        Ok(is_locked.then_some(Boundaries { after_each: None, unlock: Some("DO release_lock(@idempotent_lock)") }))
    }
}

/// Returns the isolation level for a shared transaction.
///
/// Under `REPEATABLE READ`, every message would read the snapshot of the first. `SERIALIZABLE` reads the latest rows,
/// and unlike `READ COMMITTED` it keeps the gap locks that a handler may rely on.
pub(super) async fn isolation(
    connection: &mut MySqlConnection,
    options: BeginOptions<'_>,
) -> sqlx::Result<Option<Isolation>> {
    let default_level = match options.lock_wait.server {
        Server::MariaDb => "SELECT @@tx_isolation",
        _ => "SELECT @@transaction_isolation",
    };
    let keeps_snapshot = match options.isolation {
        Some(level) => level == Isolation::RepeatableRead,
        None => MySql::execute(connection, default_level).await? == "REPEATABLE-READ",
    };
    Ok(if keeps_snapshot { Some(Isolation::Serializable) } else { options.isolation })
}
