//! Consumes a RabbitMQ queue, and acknowledges each message after its commit.
//!
//! ```sh
//! DATABASE_URL=postgres://… AMQP_URL=amqp://guest:guest@localhost/%2f cargo run -p rabbitmq
//! ```
//!
//! Publish persistent messages to the queue `credits`. `MAX_ATTEMPTS` and `RETRY_DELAY_MS` tune the retries. Dead
//! letters go to `credits.dead`; to redrive one, publish it to `credits` without its `failed-attempts` header. A message
//! that needs a repair goes to the table `messages_to_repair` instead: see the examples' README.
//!
//! **`credits.dead` must have no length limit.** Dead letters that it refuses wait in `credits`, where the management
//! API counts them as `messages_dlx`. They grow that queue's log on disk, and can make it refuse good messages while it
//! shows none ready. If a policy for several queues sets a limit, give `credits.dead` a
//! [policy](https://www.rabbitmq.com/docs/policies) of higher priority without a limit, such as
//! `{"overflow": "reject-publish"}`. Only one policy applies to a queue, so if the example warns that it keeps your
//! `credits.dead`, put the warning's settings in the same policy. The waiting dead letters take some minutes to arrive.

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
