//! Consumes a RabbitMQ queue, and acknowledges each message after its commit.
//!
//! ```sh
//! DATABASE_URL=postgres://… AMQP_URL=amqp://guest:guest@localhost/%2f cargo run -p rabbitmq
//! ```
//!
//! Publish persistent messages to the queue `credits`. `MAX_ATTEMPTS` and `RETRY_DELAY_MS` tune the retries. Dead
//! letters go to `credits.dead`; to redrive one, publish it to `credits` without its `failed-attempts` header.

mod consumer;
mod handler;
mod publisher;
mod queues;

use consumer_support::{RetryPolicy, load_timeout, open_database, required_setting, run_until_shutdown};

use crate::consumer::Consumer;

/// Between seven and eight hours of retries.
const DEFAULT_MAX_ATTEMPTS: u32 = 100;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let url = required_setting("AMQP_URL", "amqp://guest:guest@localhost/%2f")?;
    let policy = RetryPolicy::from_env(DEFAULT_MAX_ATTEMPTS)?;
    load_timeout()?;
    let pool = open_database(handler::SCHEMA).await?;
    run_until_shutdown(async |shutdown| Consumer { pool, policy, shutdown }.run(&url).await).await
}
