//! Limits how long a call to another server may take.
//!
//! Most clients only limit connecting. A server that then stops answering would hang its caller, with nothing logged.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::settings::positive_setting;

/// Shorter than the grace period of a shutdown.
const DEFAULT_TIMEOUT_MS: u32 = 20_000;

static TIMEOUT_MS: AtomicU32 = AtomicU32::new(DEFAULT_TIMEOUT_MS);

/// Reads the process's timeout from `TIMEOUT_MS`. Call this at startup.
///
/// # Errors
///
/// Fails if the variable is set to anything but a positive integer.
pub fn load_timeout() -> anyhow::Result<()> {
    TIMEOUT_MS.store(positive_setting("TIMEOUT_MS", DEFAULT_TIMEOUT_MS)?, Ordering::Relaxed);
    Ok(())
}

/// Cancels `call` if it outlasts the timeout.
///
/// # Errors
///
/// Fails with [`io::ErrorKind::TimedOut`]. The call may have taken effect all the same.
pub fn with_timeout<T>(call: impl Future<Output = T>) -> impl Future<Output = io::Result<T>> {
    let limit = Duration::from_millis(TIMEOUT_MS.load(Ordering::Relaxed).into());
    // A handler's future is large, and each `async` wrapper would hold another copy of it.
    let call = Box::pin(call);
    async move {
        let result = tokio::time::timeout(limit, call).await;
        result.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, format!("timed out after {limit:?} (TIMEOUT_MS)")))
    }
}

/// Like [`with_timeout`], for a query or a handler.
///
/// # Errors
///
/// Returns the call's error. A timeout becomes [`sqlx::Error::Io`], like a lost connection.
pub fn with_database_timeout<T, E: From<sqlx::Error>>(
    call: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = Result<T, E>> {
    let call = with_timeout(call);
    async move { call.await.map_err(sqlx::Error::Io)? }
}
