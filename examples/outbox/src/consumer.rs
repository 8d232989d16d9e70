//! Consumes a bank's messages from JetStream.
//!
//! A message that fails is moved to the job queue for its retries, and acknowledged. Left in JetStream, it would count
//! toward `max_ack_pending` while it waits, and a thousand such messages would stop all deliveries.

use std::time::Duration;

use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::{AckKind, Message};
use consumer_support::{Shutdown, outage, with_database_timeout, with_timeout};
use futures_util::{StreamExt as _, TryStreamExt as _};
use graphile_worker::{IntoTaskHandlerResult, TaskHandler, WorkerContext};
use idempotent_runtime::Disposition;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use sqlx::types::Json;

use crate::bank::Bank;
use crate::{dead_letters, handlers};

/// How many messages are processed at once.
const CONCURRENCY: usize = 10;

/// Missed heartbeats reveal a pull request that the server has lost.
const HEARTBEAT: Duration = Duration::from_secs(5);

/// How long a message waits in JetStream while the database is unavailable.
const OUTAGE_DELAY: Duration = Duration::from_secs(5);

/// Creates the bank's durable consumer, unless it exists.
pub(crate) async fn create(bank: &Bank) -> anyhow::Result<PullConsumer> {
    let config = pull::Config {
        durable_name: Some(bank.name.clone()),
        filter_subject: format!("{}.*", bank.name),
        ack_wait: Duration::from_secs(10),
        ..pull::Config::default()
    };
    Ok(with_timeout(bank.stream().await?.create_consumer(config)).await??)
}

/// Processes messages until shutdown, then finishes those in progress.
pub(crate) async fn run(bank: &Bank, shutdown: &Shutdown) -> anyhow::Result<()> {
    let subscribe = || async {
        let consumer = create(bank).await?;
        let pull = consumer.stream().max_messages_per_batch(CONCURRENCY).heartbeat(HEARTBEAT);
        let messages = with_timeout(pull.messages()).await??;
        messages
            .take_until(shutdown.cancelled())
            .map_err(anyhow::Error::from)
            .try_for_each_concurrent(CONCURRENCY, |message| process_and_acknowledge(bank, message))
            .await?;
        anyhow::ensure!(shutdown.is_cancelled(), "the subscription ended");
        Ok(())
    };
    Ok(outage::retry(shutdown, "NATS", subscribe).await?)
}

async fn process_and_acknowledge(bank: &Bank, message: Message) -> anyhow::Result<()> {
    let acknowledgement = match first_attempt(bank, &message).await {
        Ok(()) => with_timeout(message.double_ack()).await?,
        // The message could not be stored anywhere else. That is an outage, so it does not count as an attempt.
        Err(error) => {
            tracing::warn!(%error, "returning the message to JetStream");
            with_timeout(message.ack_with(AckKind::Nak(Some(OUTAGE_DELAY)))).await?
        }
    };
    acknowledgement.map_err(anyhow::Error::from_boxed)
}

/// Processes a message. On `Ok`, it has been committed, dead-lettered or queued for a retry.
async fn first_attempt(bank: &Bank, message: &Message) -> anyhow::Result<()> {
    let (subject, payload) = (&message.subject, &message.payload);
    // The last delivery may have killed the process. JetStream would repeat that forever, but the queue has a limit.
    let deliveries = message.info().map_err(anyhow::Error::from_boxed)?.delivered;
    if deliveries > 1
        && let Some(json) = as_json(payload)
    {
        return enqueue_retry(bank, subject, json).await;
    }

    let Err(error) = process(bank, subject, payload).await else { return Ok(()) };
    if is_permanent(&error) || bank.max_attempts == 1 {
        return dead_letters::store(bank, subject, payload, &error).await;
    }
    enqueue_retry(bank, subject, str::from_utf8(payload)?).await
}

fn as_json(payload: &[u8]) -> Option<&str> {
    str::from_utf8(payload).ok().filter(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

async fn enqueue_retry(bank: &Bank, subject: &str, payload: &str) -> anyhow::Result<()> {
    // Priority 1 runs after the default of 0, so that retries do not delay outgoing deposits.
    let enqueue = sqlx::query(
        "SELECT graphile_worker.add_job(
             $1, $2::json, max_attempts => $3, run_at => now() + interval '1 second', priority => 1
         )",
    )
    .bind(RetryMessage::IDENTIFIER)
    .bind(Json(RetryMessage { subject: subject.to_owned(), payload: payload.to_owned() }))
    .bind((bank.max_attempts - 1).max(1));
    with_database_timeout(enqueue.execute(&bank.pool)).await?;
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
            Err(error) if is_permanent(&error) || job_queue::is_last_attempt(&context) => {
                dead_letters::store(bank, &self.subject, self.payload.as_bytes(), &error).await
            }
            result => result,
        };
        // The queue stores the `Debug` form of an error, which for anyhow can include a backtrace.
        result.map_err(|error| format!("{error:#}"))
    }
}

async fn process(bank: &Bank, subject: &str, payload: &[u8]) -> anyhow::Result<()> {
    let result = with_database_timeout(handlers::dispatch(bank, subject, payload)).await;
    match &result {
        Ok(outcome) => println!("{}: {}", subject.escape_debug(), outcome.as_str()),
        Err(error) => println!("{}: {:?}", subject.escape_debug(), error.to_string()),
    }
    result.map(drop)
}

fn is_permanent(error: &anyhow::Error) -> bool {
    Disposition::of(error.as_ref()) == Disposition::DeadLetter
}
