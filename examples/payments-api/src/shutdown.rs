//! Starts a graceful shutdown on SIGTERM or Ctrl-C.

use tokio::signal;
use tokio_util::sync::CancellationToken;

/// Returns a token that is cancelled when the process is asked to stop.
pub(crate) fn on_signal() -> std::io::Result<CancellationToken> {
    #[cfg(unix)]
    let mut terminate = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = signal::windows::ctrl_shutdown()?;

    let token = CancellationToken::new();
    let trigger = token.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = signal::ctrl_c() => {}
        }
        trigger.cancel();
        eprintln!("shutting down");
    });
    Ok(token)
}
