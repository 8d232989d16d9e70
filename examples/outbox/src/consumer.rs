//! Consumes a bank's messages from JetStream.
//!
//! A message that fails is moved to the job queue for its retries, and acknowledged. Left in JetStream, it would count
//! toward `max_ack_pending` while it waits, and a thousand such messages would stop all deliveries.

use std::time::Duration;

use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::{AckKind, Message};
use backon::{ExponentialBuilder, Retryable as _};
use futures_util::{StreamExt as _, TryStreamExt as _};
use graphile_worker::{IntoTaskHandlerResult, TaskHandler, WorkerContext};
use idempotent_runtime::Disposition;
use serde::{Deserialize, Serialize};
use sqlx::types::Json;
use tokio_util::sync::CancellationToken;

use crate::bank::Bank;
use crate::{dead_letters, handlers, queue};

/// How many messages are processed at once.
const CONCURRENCY: usize = 10;

/// The longest pause before trying an unavailable server again.
const OUTAGE_DELAY: Duration = Duration::from_secs(5);

/// Creates the bank's durable consumer, unless it exists.
pub(crate) async fn create(bank: &Bank) -> anyhow::Result<PullConsumer> {
    let config = pull::Config {
        durable_name: Some(bank.name.clone()),
        filter_subject: format!("{}.*", bank.name),
        ack_wait: Duration::from_secs(10),
        ..pull::Config::default()
    };
    Ok(bank.stream().await?.create_consumer(config).await?)
}

/// Processes messages until shutdown, then finishes those in progress.
pub(crate) async fn run(bank: &Bank, shutdown: &CancellationToken) -> anyhow::Result<()> {
    let subscribe = || async {
        let messages = create(bank).await?.stream().max_messages_per_batch(CONCURRENCY).messages().await?;
        messages
            .take_until(shutdown.cancelled())
            .map_err(anyhow::Error::from)
            .try_for_each_concurrent(CONCURRENCY, |message| process_and_acknowledge(bank, message))
            .await?;
        anyhow::ensure!(shutdown.is_cancelled(), "the subscription ended");
        Ok(())
    };
    subscribe
        .retry(ExponentialBuilder::new().with_max_delay(OUTAGE_DELAY).with_jitter().without_max_times())
        .when(|_| !shutdown.is_cancelled())
        .notify(|error, delay| tracing::warn!(%error, ?delay, "resubscribing to NATS"))
        .await
}

async fn process_and_acknowledge(bank: &Bank, message: Message) -> anyhow::Result<()> {
    let acknowledgement = match first_attempt(bank, &message.subject, &message.payload).await {
        Ok(()) => message.double_ack().await,
        // The message could not be stored anywhere else. That is an outage, so it does not count as an attempt.
        Err(error) => {
            tracing::warn!(%error, "returning the message to JetStream");
            message.ack_with(AckKind::Nak(Some(OUTAGE_DELAY))).await
        }
    };
    acknowledgement.map_err(anyhow::Error::from_boxed)
}

/// Processes a message. On `Ok`, it has been committed, dead-lettered or queued for a retry.
async fn first_attempt(bank: &Bank, subject: &str, payload: &[u8]) -> anyhow::Result<()> {
    let Err(error) = process(bank, subject, payload).await else { return Ok(()) };
    if is_permanent(&error) || bank.max_attempts == 1 {
        return dead_letters::publish(bank, subject, payload, &error).await;
    }
    // Priority 1 runs after the default of 0, so that retries do not delay outgoing deposits.
    sqlx::query(
        "SELECT graphile_worker.add_job(
             $1, $2::json, max_attempts => $3, run_at => now() + interval '1 second', priority => 1
         )",
    )
    .bind(RetryMessage::IDENTIFIER)
    .bind(Json(RetryMessage { subject: subject.to_owned(), payload: str::from_utf8(payload)?.to_owned() }))
    .bind(bank.max_attempts - 1)
    .execute(&bank.pool)
    .await?;
    Ok(())
}

#[derive(Deserialize, Serialize)]
pub(crate) struct RetryMessage {
    subject: String,
    payload: String,
}

impl TaskHandler for RetryMessage {
    const IDENTIFIER: &'static str = "retry_message";

    async fn run(self, context: WorkerContext) -> impl IntoTaskHandlerResult {
        let bank = Bank::of(&context);
        let result = match process(bank, &self.subject, self.payload.as_bytes()).await {
            Err(error) if is_permanent(&error) || queue::is_last_attempt(&context) => {
                dead_letters::publish(bank, &self.subject, self.payload.as_bytes(), &error).await
            }
            result => result,
        };
        // The queue stores the `Debug` form of an error, which for anyhow can include a backtrace.
        result.map_err(|error| format!("{error:#}"))
    }
}

async fn process(bank: &Bank, subject: &str, payload: &[u8]) -> anyhow::Result<()> {
    let result = handlers::dispatch(bank, subject, payload).await;
    match &result {
        Ok(outcome) => println!("{}: {}", subject.escape_debug(), outcome.as_str()),
        Err(error) => println!("{}: {:?}", subject.escape_debug(), error.to_string()),
    }
    result.map(drop)
}

fn is_permanent(error: &anyhow::Error) -> bool {
    Disposition::of(error.as_ref()) == Disposition::DeadLetter
}
