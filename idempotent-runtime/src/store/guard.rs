//! Keeps connections in an unknown state out of the pool.

use sqlx::pool::PoolConnection;
use sqlx::{Connection as _, Pool};
use tokio::time::{Instant, timeout};

use super::interface::{Failure, Store};
use super::timeout::{CLEANUP_TIMEOUT, RETRY_TIMEOUT};

/// A pooled connection that is recovered or closed on drop, unless it was marked clean.
///
/// A cancelled delivery can leave a running statement, a lock or a changed setting behind. Dropping the guard spawns a
/// task that waits for the statement and rolls back. The connection counts towards the pool's size until then, so
/// repeated cancellations cannot fill the server with waiting sessions.
pub struct ConnectionGuard<DB: Store> {
    /// `None` only while the guard is being dropped.
    connection: Option<PoolConnection<DB>>,
    is_clean: bool,
}

impl<DB: Store> ConnectionGuard<DB> {
    pub(crate) async fn acquire(pool: &Pool<DB>) -> sqlx::Result<Self> {
        Ok(Self { connection: Some(pool.acquire().await?), is_clean: false })
    }

    pub(crate) fn connection(&mut self) -> &mut DB::Connection {
        self.split().0
    }

    /// Borrows the connection and its `is_clean` flag separately, so that a transaction can set the flag as it ends.
    pub(crate) fn split(&mut self) -> (&mut DB::Connection, &mut bool) {
        let Some(connection) = &mut self.connection else { unreachable!("only `drop` takes the connection") };
        (connection, &mut self.is_clean)
    }

    /// Returns the connection to the pool as it is.
    pub(crate) fn release(mut self) {
        self.is_clean = true;
    }

    /// Returns whether `error` came from a dead connection, in which case another connection may work.
    pub(crate) async fn is_dead(&mut self, error: &sqlx::Error) -> bool {
        if DB::classify(error) != Failure::Unknown {
            return false;
        }
        let ping = timeout(CLEANUP_TIMEOUT, self.connection().ping()).await;
        !matches!(ping, Ok(Ok(())))
    }

    /// Ends a transaction that claimed nothing, and returns the connection to the pool.
    ///
    /// On success, the commits this connection observed are durable.
    pub(crate) async fn clean_up(mut self) -> sqlx::Result<()> {
        if let Some(sql) = DB::CLEAN_UP {
            DB::end(self.connection(), sql).await?;
        }
        self.release();
        Ok(())
    }
}

impl<DB: Store> Drop for ConnectionGuard<DB> {
    fn drop(&mut self) {
        if self.is_clean {
            return;
        }
        let Some(mut connection) = self.connection.take() else { return };
        tokio::spawn(async move {
            let is_reusable = timeout(CLEANUP_TIMEOUT, DB::recover(&mut connection)).await;
            if is_reusable != Ok(true) {
                connection.close_on_drop();
            }
        });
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
        match result.await {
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
