//! Waits for something that another process does.

use std::time::Duration;

use tokio::time::{sleep, timeout};

/// Long enough for a heavily loaded machine. Only a failing test waits this long.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls `condition` until it holds. Panics with `description` after two minutes.
pub async fn eventually(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !condition().await {
            sleep(POLL_INTERVAL).await;
        }
    };
    assert!(timeout(WAIT_LIMIT, poll).await.is_ok(), "timed out waiting until {description}");
}
