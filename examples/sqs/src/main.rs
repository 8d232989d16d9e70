//! Consumes a standard Amazon SQS queue in batches, and deletes each message after its commit.
//!
//! ```sh
//! DATABASE_URL=postgres://… AWS_ENDPOINT_URL=http://… QUEUE_URL=http://… cargo run -p sqs
//! ```
//!
//! The queue's redrive policy sets the attempt limit and the dead-letter queue. If it has none, the limit is
//! `MAX_ATTEMPTS`, and dead letters go to the `sqs_dead_letters` table. `RETRY_DELAY_MS` sets the first delay.
//! With or without a policy, a message that needs a repair goes to `messages_to_repair`: see the examples' README.
//!
//! A poll that is dropped at shutdown can use up a receive. With a limit of 1, a good message can then become a dead
//! letter without running, so follow [AWS's advice on `maxReceiveCount`][redrive].
//!
//! A `key` keeps no order: if message 2 of a batch fails, this consumer applies 1, 3, 2. On a FIFO queue, deliver the
//! messages singly instead, and after a failure hand back the rest of that message group.
//!
//! [redrive]: https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/sqs-dead-letter-queues.html

mod client;
mod consumer;
mod handler;
mod queue;

use std::time::Duration;

use anyhow::Context as _;
use consumer_support::{RetryPolicy, load_timeout, open_database, required_setting, run_until_shutdown};

use crate::consumer::Consumer;
use crate::queue::Queue;

/// About 80 minutes of retries.
const DEFAULT_MAX_ATTEMPTS: u32 = 25;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let endpoint = required_setting("AWS_ENDPOINT_URL", "http://localhost:5000")?;
    let url = required_setting("QUEUE_URL", "http://localhost:5000/123456789012/credits")?;
    let policy = RetryPolicy::from_env(DEFAULT_MAX_ATTEMPTS)?;
    load_timeout()?;
    let pool = open_database(handler::SCHEMA).await?;
    tokio::spawn(idempotent_runtime::purge_every(pool.clone(), Duration::from_hours(1)));
    let queue = Queue::open(client::client(&endpoint), url).await.context("cannot open QUEUE_URL")?;
    run_until_shutdown(async |shutdown| Consumer { queue, pool, policy, shutdown }.run().await).await
}
