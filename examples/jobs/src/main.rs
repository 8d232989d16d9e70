//! Writes one invoice for each customer and month, however often the jobs are queued or run.
//!
//! ```sh
//! DATABASE_URL=postgres://… cargo run -p jobs -- 2026-10
//! ```
//!
//! Do not connect it through a pooler in transaction mode, where its next start can hang on a session's lock.
//!
//! `MAX_ATTEMPTS` and `RETRY_DELAY_MS` tune the retries. Dead letters stay in `apalis.jobs` with the status `Killed`
//! and their error in `last_result`. `redrive.sql` queues them again. A job that needs a repair is copied to
//! `messages_to_repair` instead, and its status becomes `Done`: see the examples' README.

mod handler;
mod queue;
mod worker;

use std::env;

use anyhow::Context as _;
use apalis_postgres::PostgresStorage;
use consumer_support::{RetryPolicy, load_timeout, open_database, run_until_shutdown, with_database_timeout};

use crate::worker::Worker;

const USAGE: &str = "usage: jobs MONTH, for example `cargo run -p jobs -- 2026-10`";

/// About 80 minutes of retries.
const DEFAULT_MAX_ATTEMPTS: u32 = 25;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let month = env::args().nth(1).context(USAGE)?;
    if month == "--help" || month == "-h" {
        println!("{USAGE}");
        return Ok(());
    }
    let policy = RetryPolicy::from_env(DEFAULT_MAX_ATTEMPTS)?;
    load_timeout()?;
    let pool = open_database(handler::SCHEMA).await?;
    PostgresStorage::setup(&pool).await?;

    with_database_timeout(queue::enqueue_invoices(&pool, &month)).await?;
    run_until_shutdown(async |shutdown| Worker { pool, policy, shutdown }.run().await).await
}
