//! Keeps connections in an unknown state out of the pool.

use sqlx::pool::PoolConnection;
use sqlx::{Connection as _, Pool};
use tokio::time::{Instant, timeout};

use super::errors::ErrorClass;
use super::interface::{Condition, Store};
use super::request::execute;
use super::timeout::{CLEANUP_TIMEOUT, RETRY_TIMEOUT, with_timeout};

/// A pooled connection that is recovered or closed on drop, unless it was marked clean.
///
/// A cancelled delivery can leave a running statement, a lock or a changed setting behind. Dropping the guard spawns a
/// task that waits for the statement and rolls back. The connection counts towards the pool's size until then, so
/// repeated cancellations cannot fill the server with waiting sessions.
pub(crate) struct ConnectionGuard<DB: Store> {
    /// `None` only while the guard is being dropped.
    connection: Option<PoolConnection<DB>>,
    cleanup: Cleanup,
}

/// What a connection needs before the pool can reuse it.
#[derive(Default)]
pub(crate) struct Cleanup {
    pub(crate) condition: Condition,
    /// SQL that restores a setting. See [`Store::begin`].
    pub(crate) undo: Option<String>,
}

impl<DB: Store> ConnectionGuard<DB> {
    pub(crate) async fn acquire(pool: &Pool<DB>) -> sqlx::Result<Self> {
        // Boxed, because it is by far the largest part of the futures around it, which are copied when they move.
        Ok(Self { connection: Some(Box::pin(pool.acquire()).await?), cleanup: Cleanup::default() })
    }

    pub(crate) fn connection(&mut self) -> &mut DB::Connection {
        self.split().0
    }

    /// Borrows the connection and its cleanup separately, so that a transaction can mark it clean as it ends.
    pub(crate) fn split(&mut self) -> (&mut DB::Connection, &mut Cleanup) {
        let Some(connection) = &mut self.connection else { unreachable!("only `drop` takes the connection") };
        (connection, &mut self.cleanup)
    }

    /// Returns the connection to the pool as it is.
    pub(crate) fn release(mut self) {
        self.cleanup.condition = Condition::Clean;
    }

    /// Returns whether `error` came from a dead connection, in which case another connection may work.
    pub(crate) async fn is_dead(&mut self, error: &sqlx::Error) -> bool {
        if DB::classify(error) != ErrorClass::Unknown {
            return false;
        }
        let ping = timeout(CLEANUP_TIMEOUT, self.connection().ping()).await;
        !matches!(ping, Ok(Ok(())))
    }

    /// Ends a failed claim attempt in the background, and then returns the connection to the pool.
    pub(crate) fn abandon(mut self) {
        self.cleanup.condition = Condition::ClaimFailed;
    }
}

impl<DB: Store> Drop for ConnectionGuard<DB> {
    fn drop(&mut self) {
        if self.cleanup.condition != Condition::Clean
            && let Some(connection) = self.connection.take()
        {
            tokio::spawn(recover_or_close(connection, std::mem::take(&mut self.cleanup)));
        }
    }
}

async fn recover_or_close<DB: Store>(mut connection: PoolConnection<DB>, cleanup: Cleanup) {
    let is_reusable = async {
        let has_recovered = DB::recover(&mut connection, cleanup.condition).await;
        match &cleanup.undo {
            Some(sql) if has_recovered => execute::<DB>(&mut connection, sql).await.is_ok(),
            _ => has_recovered,
        }
    };
    if timeout(CLEANUP_TIMEOUT, is_reusable).await != Ok(true) {
        connection.close_on_drop();
    }
}

/// Runs a read-only query, and retries it if its connection had died in the pool.
///
/// The query runs in a transaction. Outside of one, PgBouncer may prepare and execute it on different connections.
pub(crate) async fn read<DB: Store, T>(
    pool: &Pool<DB>,
    query: impl AsyncFnOnce(&mut DB::Connection) -> sqlx::Result<T> + Clone,
) -> sqlx::Result<T> {
    let start = Instant::now();
    loop {
        let mut guard = ConnectionGuard::acquire(pool).await?;
        let result = async { query.clone()(&mut *guard.connection().begin().await?).await };
        match with_timeout(result).await {
            Ok(value) => {
                guard.release();
                return Ok(value);
            }
            Err(error) => {
                if start.elapsed() > RETRY_TIMEOUT || !guard.is_dead(&error).await {
                    return Err(error);
                }
            }
        }
    }
}
