//! Keeps a busy machine from deciding which messages share a transaction.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// After this long, the clock jumps to the next timer, so that a stalled test ends.
const LIMIT: Duration = Duration::from_mins(5);

/// Stops tokio's clock while it lives. The library times each body, and stops sharing if one seems slow.
pub struct FrozenClock {
    _release: Sender<()>,
}

impl FrozenClock {
    /// Stops the clock of the current runtime.
    #[must_use]
    pub fn start() -> Self {
        let (release, released) = channel();
        // A paused clock jumps ahead whenever the runtime is idle, unless a blocking task is running.
        tokio::task::spawn_blocking(move || released.recv_timeout(LIMIT));
        tokio::time::pause();
        Self { _release: release }
    }
}
