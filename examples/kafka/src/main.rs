//! Applies a Kafka topic to a database. Offsets are committed with the data, so each record takes effect once.
//!
//! ```sh
//! DATABASE_URL=postgres://… KAFKA_BROKERS=localhost:9092 cargo run -p kafka
//! ```
//!
//! Run up to one process for each partition. `MAX_ATTEMPTS` and `RETRY_DELAY_MS` tune the retries. Records that cannot
//! be applied go to the `dead_letters` table; to redrive one, publish its payload again. Tombstones have no effect.
//! The payload of a record that needs a repair goes to `messages_to_repair` instead: see the examples' README.
//!
//! The group's offsets in Kafka follow the database, for lag monitors. Resetting them does nothing.

mod consumer;
mod failover;
mod handler;
mod offsets;
mod out_of_range;
mod plan;
mod topic_id;

use consumer_support::{RetryPolicy, load_timeout, open_database, required_setting, run_until_shutdown};

use crate::consumer::Consumer;

/// The process reads nothing while it retries a record. Eight attempts take about two minutes, which is within
/// `max.poll.interval.ms` (five minutes). Exceeding that is safe, but causes a rebalance.
const DEFAULT_MAX_ATTEMPTS: u32 = 8;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let brokers = required_setting("KAFKA_BROKERS", "localhost:9092")?;
    let policy = RetryPolicy::from_env(DEFAULT_MAX_ATTEMPTS)?;
    load_timeout()?;
    let pool = open_database(handler::SCHEMA).await?;
    run_until_shutdown(async |shutdown| Consumer { pool, policy, shutdown }.run(&brokers).await).await
}
