//! Takes a batch's connection away, and reads why its messages did not share a transaction.

use idempotent_runtime::Outcome;
use sqlx::Pool;
use tokio::sync::Notify;
use tokio::time::pause;

use crate::Db;

pub(crate) type Results = sqlx::Result<Vec<sqlx::Result<Outcome<()>>>>;

/// Runs `batch`. Once `trigger` is notified, other work takes the pool's only connection for good, and timeouts pass at once.
pub(crate) async fn exhaust_pool<T>(pool: &Pool<Db>, trigger: &Notify, batch: impl Future<Output = T>) -> T {
    let other_work = async {
        trigger.notified().await;
        let connection = pool.acquire().await.unwrap();
        pause();
        connection
    };
    tokio::join!(Box::pin(batch), other_work).0
}

/// Counts the log lines that say why a consumer's messages share less, and that contain `text`.
pub(crate) fn reasons_for_not_sharing(text: &str) -> usize {
    let is_reason =
        |line: &&str| [" INFO ", "batches share less", "remedy=", text].iter().all(|part| line.contains(part));
    servers::log::text().lines().filter(is_reason).count()
}
