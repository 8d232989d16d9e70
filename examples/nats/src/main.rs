//! Consumes a NATS JetStream stream in batches, and acknowledges each message after its commit.
//!
//! ```sh
//! DATABASE_URL=postgres://… NATS_URL=nats://localhost:4222 cargo run -p nats
//! ```
//!
//! Start the server with this example's `nats-server.conf`. By default JetStream confirms a publish before it is on
//! disk, so a power failure can lose confirmed messages, dead letters included.
//!
//! `MAX_ATTEMPTS` and `RETRY_DELAY_MS` tune the retries. Dead letters go to `credits.dead`; to redrive one, publish its
//! payload to `credits.granted`. A message that needs a repair goes to the table `messages_to_repair` instead: see the
//! examples' README.

mod consumer;
mod handler;
mod stream;

use anyhow::Context as _;
use consumer_support::{RetryPolicy, load_timeout, open_database, required_setting, run_until_shutdown, with_timeout};

use crate::consumer::Consumer;

/// About 80 minutes of retries.
const DEFAULT_MAX_ATTEMPTS: u32 = 25;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let url = required_setting("NATS_URL", "nats://localhost:4222")?;
    let policy = RetryPolicy::from_env(DEFAULT_MAX_ATTEMPTS)?;
    load_timeout()?;
    let pool = open_database(handler::SCHEMA).await?;
    let client = with_timeout(async_nats::connect(url)).await.context("NATS_URL does not answer")?;
    let client = client.context("cannot connect to NATS_URL")?;
    run_until_shutdown(async |shutdown| Consumer { client, pool, policy, shutdown }.run().await).await
}
