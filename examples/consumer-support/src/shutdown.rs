//! Graceful shutdown on `SIGTERM` and Ctrl-C.

use std::time::Duration;
use std::{fmt, io};

/// Cancelled when the consumer should stop taking new messages.
pub type Shutdown = tokio_util::sync::CancellationToken;

/// How long work in flight may take to finish. Kubernetes sends `SIGKILL` after 30 seconds by default.
const GRACE_PERIOD: Duration = Duration::from_secs(25);

/// A shutdown ended a wait. The messages involved are unacknowledged, so they will be delivered again.
#[derive(Debug)]
pub struct Interrupted;

impl fmt::Display for Interrupted {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("interrupted by shutdown")
    }
}

impl std::error::Error for Interrupted {}

/// Runs `consumer`, and cancels its [`Shutdown`] token when the process is asked to stop.
///
/// # Errors
///
/// Returns the consumer's error, unless it is [`Interrupted`]. Also fails if the consumer outlasts the grace period.
pub async fn run_until_shutdown(consumer: impl AsyncFnOnce(Shutdown) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let signal = stop_signal()?;
    let shutdown = Shutdown::new();
    let trigger = shutdown.clone();
    let grace_period = tokio::spawn(async move {
        signal.await;
        trigger.cancel();
        eprintln!("shutdown requested: shutting down after the work in flight");
        tokio::time::sleep(GRACE_PERIOD).await;
    });

    tokio::select! {
        result = Box::pin(consumer(shutdown)) => match result {
            Err(error) if error.is::<Interrupted>() => Ok(()),
            result => result,
        },
        _ = grace_period => anyhow::bail!("shutdown timed out; unfinished messages will be delivered again"),
    }
}

fn stop_signal() -> io::Result<impl Future<Output = Option<()>>> {
    #[cfg(unix)]
    let (mut terminate, mut interrupt) = {
        use tokio::signal::unix::{SignalKind, signal};
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?)
    };
    #[cfg(windows)]
    let (mut terminate, mut interrupt) = (tokio::signal::windows::ctrl_shutdown()?, tokio::signal::windows::ctrl_c()?);

    Ok(async move {
        tokio::select! {
            received = terminate.recv() => received,
            received = interrupt.recv() => received,
        }
    })
}
