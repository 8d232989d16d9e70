//! The backoff, timeouts and graceful shutdown that the examples share. Copy it along with them.
//!
//! The guide's page on [errors](idempotent_runtime::guide::errors#retry-or-dead-letter) says what to do with a message
//! that fails. Here, [`RetryPolicy`] limits the retries, [`outage`] pauses, and [`repairs`] stores what needs a repair.
//! At startup, an unreachable database is an error instead, because the likely cause is a wrong setting.

mod batch;
mod database;
pub mod outage;
pub mod repairs;
mod retry;
mod settings;
mod shutdown;
mod timeout;

pub use batch::Batch;
pub use database::open_database;
pub use retry::{RetryPolicy, Verdict};
pub use settings::required_setting;
pub use shutdown::{Interrupted, Shutdown, run_until_shutdown};
pub use timeout::{load_timeout, with_database_timeout, with_timeout};
