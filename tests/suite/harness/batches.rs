//! Reads each result of a batch, takes its connection away, and reads why its messages did not share a transaction.

use futures_util::FutureExt as _;
use idempotent_runtime::{BatchError, Claim, Outcome, per_message};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::Pool;
use tokio::sync::Notify;
use tokio::time::pause;

use crate::Db;
use crate::suite::harness::Tx;

pub(crate) type Results = sqlx::Result<Vec<sqlx::Result<Outcome<()>>>>;

/// Collects the result of each message. An `Err` is a failure of the database.
pub(crate) fn each_result<T, E: From<sqlx::Error>>(
    batch: Result<Vec<Outcome<T>>, BatchError<T, E>>,
) -> Result<Vec<Result<Outcome<T>, E>>, E> {
    per_message(batch).map(Iterator::collect)
}

/// The library's function of this name, followed by [`each_result`].
pub(crate) fn deliver_batch<T, E: From<sqlx::Error>>(
    pool: &Pool<Db>,
    claims: impl IntoIterator<Item = sqlx::Result<Claim>>,
    handler: impl AsyncFnOnce(&mut Tx<'_>, usize) -> Result<T, E> + Clone,
) -> impl Future<Output = Result<Vec<Result<Outcome<T>, E>>, E>> {
    idempotent_runtime::deliver_batch(pool, claims, handler).map(each_result)
}

/// The library's function of this name, followed by [`each_result`].
pub(crate) fn replay_batch<T: Serialize + DeserializeOwned, E: From<sqlx::Error>>(
    pool: &Pool<Db>,
    claims: impl IntoIterator<Item = sqlx::Result<Claim>>,
    handler: impl AsyncFnOnce(&mut Tx<'_>, usize) -> Result<T, E> + Clone,
) -> impl Future<Output = Result<Vec<Result<Outcome<T>, E>>, E>> {
    idempotent_runtime::replay_batch(pool, claims, handler).map(each_result)
}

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
