//! Pulls messages in batches, and tells the server what became of each.

use std::pin::pin;
use std::time::Duration;

use async_nats::jetstream::{AckKind, Message};
use async_nats::{Client, Error};
use consumer_support::{Interrupted, RetryPolicy, Shutdown, Verdict, outage};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use idempotent_runtime::{Outcome, dead_letter};
use sqlx::PgPool;

use crate::handler::grant_credits;
use crate::stream::{CREDITS, declare, publish_dead_letter};

const BATCH_SIZE: usize = 64;
/// Missed heartbeats reveal a pull request that the server has lost.
const HEARTBEAT: Duration = Duration::from_secs(5);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Consumer {
    pub(crate) client: Client,
    pub(crate) pool: PgPool,
    pub(crate) policy: RetryPolicy,
    pub(crate) shutdown: Shutdown,
}

impl Consumer {
    /// Consumes until shutdown, and subscribes again whenever the subscription fails.
    pub(crate) async fn run(&self) -> anyhow::Result<()> {
        outage::retry(&self.shutdown, "NATS", || self.consume()).await?;
        Ok(())
    }

    async fn consume(&self) -> Result<(), Error> {
        let consumer = declare(&self.client).await?;
        let messages = consumer.stream().max_messages_per_batch(BATCH_SIZE).heartbeat(HEARTBEAT).messages().await?;
        println!("waiting for messages in `{CREDITS}`");

        // `ready_chunks` takes what has already arrived, so a lone message does not wait for a full batch.
        let mut batches = pin!(messages.ready_chunks(BATCH_SIZE).take_until(self.shutdown.cancelled()));
        while let Some(batch) = batches.next().await {
            let messages = batch.into_iter().collect::<Result<_, _>>()?;
            if let Err(Interrupted) = self.process(messages).await {
                break;
            }
        }
        if !self.shutdown.is_cancelled() {
            return Err("the server ended the subscription".into());
        }
        // The client buffers acknowledgements.
        tokio::time::timeout(FLUSH_TIMEOUT, self.client.flush()).await??;
        Ok(())
    }

    async fn process(&self, messages: Vec<Message>) -> Result<(), Interrupted> {
        let mut events = Vec::new();
        let mut parsed = Vec::new();
        let mut malformed = Vec::new();
        for message in messages {
            match serde_json::from_slice(&message.payload) {
                Ok(event) => {
                    events.push(event);
                    parsed.push(message);
                }
                Err(error) => malformed.push((message, Err(dead_letter(error)))),
            }
        }

        // No further messages are pulled while this waits for the database.
        let results = outage::retry_batch(&self.shutdown, || grant_credits(&self.pool, &events)).await?;

        let finished = parsed.into_iter().zip(results).chain(malformed);
        for settled in join_all(finished.map(|(message, result)| self.settle(message, result))).await {
            if let Err(error) = settled {
                eprintln!("failed to settle a message, so it will be delivered again: {error}");
            }
        }
        Ok(())
    }

    /// Acknowledges, retries or dead-letters a message.
    async fn settle(&self, message: Message, result: sqlx::Result<Outcome<i64>>) -> Result<(), Error> {
        let attempt = u32::try_from(message.info()?.delivered)?;
        let kind = if attempt > 1 { "redelivery" } else { "delivery" };
        match result {
            Ok(outcome) => {
                println!("{kind}: {}", outcome.as_str());
                // If this acknowledgement is lost, the message comes back as a duplicate.
                message.ack().await
            }
            Err(error) => match self.policy.verdict(attempt, &error) {
                Verdict::RetryAfter(delay) => {
                    println!("{kind}: retrying in {delay:?}: {error}");
                    message.ack_with(AckKind::Nak(Some(delay))).await
                }
                Verdict::DeadLetter => {
                    println!("{kind}: dead letter: {error}");
                    publish_dead_letter(&self.client, &message, &error).await?;
                    message.ack().await
                }
            },
        }
    }
}
