//! The two points at which a consumer is killed.

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) const WAITING: &str = "waiting to be killed";

/// A consumer whose broker has died stops waiting after this long.
const MAX_WAIT: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) enum Crash {
    /// After the handler's write, and before the commit.
    BeforeCommit,
    /// After the commit, and before the acknowledgement.
    AfterCommit,
}

/// If this is the point that the broker chose, tells it so and waits to be killed.
pub(crate) fn crash_point(here: Crash, chosen: Option<Crash>) {
    if chosen == Some(here) {
        println!("{WAITING}");
        std::thread::sleep(MAX_WAIT);
        std::process::exit(1);
    }
}
