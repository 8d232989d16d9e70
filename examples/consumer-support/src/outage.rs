//! Waits for the database or the broker to come back.
//!
//! These retries have no limit. An outage says nothing about a message, so it must not use up the message's attempts.

use std::fmt::Display;
use std::time::Duration;

use backon::{ExponentialBuilder, Retryable as _};
use idempotent_runtime::Error;

use crate::shutdown::{Interrupted, Shutdown};

const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(100))
    .with_max_delay(Duration::from_secs(3))
    .with_jitter()
    .without_max_times();

/// Prefixes of the PostgreSQL error codes that describe the server rather than a statement.
const OUTAGE_CODES: &[&str] = &[
    "08",    // connection failure
    "25006", // read-only, as after a failover
    "28",    // login refused
    "3D",    // no such database
    "53",    // out of disk space, memory or connections
    "57P",   // shutting down or starting up
    "58",    // I/O error
];

/// Repeats `operation` until it succeeds. `service` names what it depends on, for the log.
///
/// # Errors
///
/// Gives up at the first failure after a shutdown is requested.
pub async fn retry<T, E, F>(shutdown: &Shutdown, service: &str, operation: impl FnMut() -> F) -> Result<T, Interrupted>
where
    E: Display,
    F: Future<Output = Result<T, E>>,
{
    operation
        .retry(BACKOFF)
        .when(|_| !shutdown.is_cancelled())
        .notify(|error, delay| eprintln!("{service} is unavailable, waiting {delay:.1?}: {error:#}"))
        .await
        .map_err(|error| {
            eprintln!("{service} is unavailable, stopping: {error:#}");
            Interrupted
        })
}

/// Repeats a handler call until the database is available, and returns the message's own result.
///
/// # Errors
///
/// Gives up if a shutdown is requested during an outage.
pub async fn retry_message<T, F>(shutdown: &Shutdown, handler: impl Fn() -> F) -> Result<sqlx::Result<T>, Interrupted>
where
    F: Future<Output = sqlx::Result<T>>,
{
    retry(shutdown, "the database", || async { separate_outage(handler().await) }).await
}

/// Repeats a batch handler call until the database is available, and returns one result for each message.
///
/// Repeating the whole batch is safe: messages that had committed are skipped.
///
/// # Errors
///
/// Gives up if a shutdown is requested during an outage.
pub async fn retry_batch<T, F>(
    shutdown: &Shutdown,
    handler: impl Fn() -> F,
) -> Result<Vec<sqlx::Result<T>>, Interrupted>
where
    F: Future<Output = sqlx::Result<Vec<sqlx::Result<T>>>>,
{
    retry(shutdown, "the database", || async { handler().await?.into_iter().map(separate_outage).collect() }).await
}

/// Moves an outage to the outer `Result`, and leaves the message's own error in the inner one.
fn separate_outage<T>(result: sqlx::Result<T>) -> sqlx::Result<sqlx::Result<T>> {
    match result {
        Err(error) if is_outage(&error) => Err(error),
        result => Ok(result),
    }
}

fn is_outage(error: &sqlx::Error) -> bool {
    if let Some(error) = Error::find(error) {
        return matches!(error, Error::CommitUnknown { .. } | Error::NotMigrated { .. });
    }
    match error {
        sqlx::Error::Io(_) | sqlx::Error::Tls(_) | sqlx::Error::Protocol(_) | sqlx::Error::PoolTimedOut => true,
        sqlx::Error::Database(error) => {
            error.code().is_some_and(|code| OUTAGE_CODES.iter().any(|prefix| code.starts_with(prefix)))
        }
        _ => false,
    }
}
