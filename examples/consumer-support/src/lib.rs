//! The backoff, timeouts and graceful shutdown that the examples share. Copy it along with them.
//!
//! A consumer has to tell three kinds of failure apart:
//!
//! | failure | example | response |
//! |---|---|---|
//! | The message can never succeed. | malformed JSON | Dead-letter it. |
//! | The message may succeed later. | its account does not exist yet | Back off, up to an attempt limit. |
//! | No message can succeed. | the database is down | Stop consuming and wait. Count no attempt. |
//!
//! [`RetryPolicy`] handles the first two, and [`outage`] the third. At startup, an unreachable database is an error
//! instead, because the likely cause is a wrong setting.

mod batch;
mod database;
pub mod outage;
mod retry;
mod settings;
mod shutdown;
mod timeout;

pub use batch::Batch;
pub use database::open_database;
pub use retry::{RetryPolicy, Verdict, is_reported_once};
pub use settings::required_setting;
pub use shutdown::{Interrupted, Shutdown, run_until_shutdown};
pub use timeout::{load_timeout, with_database_timeout, with_timeout};
