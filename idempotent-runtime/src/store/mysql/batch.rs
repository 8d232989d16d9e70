//! Shared transactions on MySQL and MariaDB.

use std::time::Duration;

use sqlx::{MySql, MySqlConnection};

use super::sql::literal;
use crate::options::Isolation;
use crate::store::batch::{BatchStore, Boundaries, Checking, Reason};
use crate::store::interface::{BeginOptions, Server};
use crate::store::request::{execute, fetch_last_value};

/// InnoDB reports a deadlock at once. The limit is for plain reads, which wait for locks only under `SERIALIZABLE`.
const LIMIT_WAIT: &str = "SET @idempotent_batch_wait = @@innodb_lock_wait_timeout, innodb_lock_wait_timeout = 1";
const RESTORE_WAIT: &str = "SET innodb_lock_wait_timeout = @idempotent_batch_wait";

impl BatchStore for MySql {
    const UNLOCK: Option<&str> = Some("DO release_lock(@idempotent_lock)");

    /// Lock names are global to the server, and at most 64 characters long. MySQL waits in whole seconds.
    async fn lock(connection: &mut MySqlConnection, consumer: &str, wait: Duration) -> sqlx::Result<bool> {
        let (consumer, seconds) = (literal(consumer), wait.as_secs_f64());
        let sql = format!(
            "SET @idempotent_lock = concat('idempotent_', crc32(database()), '_', crc32({consumer}));
            SELECT get_lock(@idempotent_lock, if(version() LIKE '%MariaDB%', {seconds}, ceil({seconds})))"
        );
        match fetch_last_value::<Self>(connection, &sql).await {
            Err(sqlx::Error::Database(_)) => Ok(false),
            reply => Ok(reply? == "1"),
        }
    }

    async fn share(connection: &mut MySqlConnection, _checking: Checking) -> sqlx::Result<Result<Boundaries, Reason>> {
        execute::<Self>(connection, LIMIT_WAIT).await?;
        Ok(Ok(Boundaries { after_each: None, after_all: RESTORE_WAIT.to_owned() }))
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
        None => fetch_last_value::<MySql>(connection, default_level).await? == "REPEATABLE-READ",
    };
    Ok(if keeps_snapshot { Some(Isolation::Serializable) } else { options.isolation })
}
