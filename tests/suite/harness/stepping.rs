//! Runs a call from one event to the next, so that a test can move a frozen clock while no request is in flight.

use std::pin::Pin;
use std::thread;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use servers::log;
use tokio::task::spawn_blocking;

/// Polls `call` until the event has happened. Returns its output if it ends first.
pub(crate) async fn run_until<F: Future>(mut call: Pin<&mut F>, has_happened: impl Fn() -> bool) -> Option<F::Output> {
    let start = Instant::now();
    while !has_happened() {
        assert!(start.elapsed() < Duration::from_mins(2), "the event did not happen: {}", log::text());
        // tokio's own `sleep` would never end.
        spawn_blocking(|| thread::sleep(Duration::from_millis(1))).await.unwrap();
        if let Some(output) = call.as_mut().now_or_never() {
            return Some(output);
        }
    }
    None
}

/// Moves the clock on, and polls `call` until it logs this text. Returns its output if it ends first.
pub(crate) async fn step<F: Future>(call: Pin<&mut F>, seconds: u64, text: &str) -> Option<F::Output> {
    log::start();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    run_until(call, || log::has_line(&[text])).await
}
