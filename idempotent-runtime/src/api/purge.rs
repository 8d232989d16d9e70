//! Deleting claims past their retention.

use std::time::{Duration, Instant};

use sqlx::Pool;

use crate::database::Database;
use crate::pipeline::errors::map_table_error;
use crate::store::guard::ConnectionGuard;
use crate::store::interface::Failure;

/// Deletes the claims that are past their retention, by the database's clock, and says how many.
///
/// It works in short batches beside the deliveries; any number of instances may purge at once.
///
/// # Errors
///
/// The database's.
pub async fn purge<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<u64> {
    let mut purged = 0;
    loop {
        let mut guard = ConnectionGuard::acquire(pool).await?;
        let start = Instant::now();
        let batch = match DB::execute(guard.connection(), DB::PURGE).await {
            // Another node of a cluster has purged the same claims.
            Err(error) if DB::classify(&error) == Failure::Conflict => None,
            batch => Some(batch.map_err(map_table_error::<DB>)?),
        };
        if batch.is_some() {
            guard.release();
        } else {
            drop(guard);
        }
        if batch == Some(0) {
            return Ok(purged);
        }
        purged += batch.unwrap_or_default();
        // Lets the others work, for as long as it did itself.
        tokio::time::sleep(start.elapsed().min(Duration::from_millis(25))).await;
    }
}

/// Purges at intervals, until the pool is closed. The first purge comes after the first interval, so that messages
/// which were redelivered while the service was down still find their claims.
///
/// ```
/// # async fn example(pool: sqlx::SqlitePool) {
/// use std::time::Duration;
///
/// tokio::spawn(idempotent_runtime::purge_every(pool.clone(), Duration::from_hours(1)));
/// # }
/// ```
///
/// An interval under a second counts as one second. What goes wrong is logged, and tried again after the next interval.
#[expect(clippy::manual_async_fn, reason = "the signature promises that it can be spawned")]
pub fn purge_every<DB: Database>(pool: Pool<DB>, interval: Duration) -> impl Future<Output = ()> + Send + 'static {
    async move {
        let mut closed = pool.close_event();
        let purging = async {
            loop {
                tokio::time::sleep(interval.max(Duration::from_secs(1))).await;
                match purge(&pool).await {
                    Ok(claims) => {
                        if claims > 0 {
                            tracing::info!(claims, "purged");
                        }
                        #[cfg(feature = "metrics")]
                        metrics::counter!("idempotent_purges_total").increment(1);
                    }
                    Err(error) => tracing::warn!(%error, "cannot purge"),
                }
            }
        };
        // It ends with the pool.
        let _: Result<(), _> = closed.do_until(purging).await;
    }
}
