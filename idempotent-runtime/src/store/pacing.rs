//! The pauses between the attempts of one call.

use std::time::Duration;

use sqlx::{Database, Pool};
use tokio::time::{Instant, sleep};

/// Pauses between two attempts. The pause grows with the time that has already passed.
pub(crate) async fn back_off(elapsed: Duration) {
    sleep((Duration::from_millis(10) + elapsed / 8).min(Duration::from_millis(250))).await;
}

/// Paces the retries of one call on dead connections.
///
/// All of a pool's idle connections may have died together, so the call tries those without a pause. After that it backs
/// off. sqlx does so only if the login fails, but a pooler whose server is down accepts the login and fails the first request.
pub(crate) struct DeadConnectionPacer {
    /// An upper bound on the idle connections that are older than the call's first dead one. It only falls, because
    /// `min_connections` keeps adding new ones.
    untried: usize,
}

impl DeadConnectionPacer {
    pub(crate) fn new() -> Self {
        Self { untried: usize::MAX }
    }

    /// Waits until the call that began at `start` may try another connection. Release the dead one first.
    pub(crate) async fn pause<DB: Database>(&mut self, pool: &Pool<DB>, start: Instant) {
        self.untried = self.untried.min(pool.num_idle());
        if self.untried > 0 {
            self.untried -= 1;
            return;
        }
        back_off(start.elapsed()).await;
        // With a minimum, an attempt can cost two logins: one to restore it, and one if that connection fails its test.
        if pool.options().get_min_connections() > 0 {
            back_off(start.elapsed()).await;
        }
    }
}
