//! Receives messages in batches, and deletes, delays or dead-letters each.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use aws_sdk_sqs::types::Message;
use consumer_support::{Interrupted, RetryPolicy, Shutdown, Verdict, outage};
use futures_util::future::join_all;
use futures_util::{Stream, StreamExt as _, stream};
use idempotent_runtime::{Disposition, Outcome, dead_letter};
use sqlx::PgPool;
use tokio::time::sleep;

use crate::handler::{grant_credits, store_dead_letter};
use crate::queue::{self, BATCH_SIZE, Queue};

/// A batch that takes longer than this gets its visibility timeout extended.
const SLOW_BATCH: Duration = Duration::from_millis(500);
const VISIBILITY_EXTENSION: Duration = Duration::from_secs(15);

pub(crate) struct Consumer {
    pub(crate) queue: Queue,
    pub(crate) pool: PgPool,
    pub(crate) policy: RetryPolicy,
    pub(crate) shutdown: Shutdown,
}

impl Consumer {
    /// Consumes until shutdown.
    pub(crate) async fn run(&self) -> anyhow::Result<()> {
        println!("waiting for messages");
        let mut batches = pin!(self.messages().ready_chunks(BATCH_SIZE.into()).take_until(self.shutdown.cancelled()));
        while let Some(batch) = batches.next().await {
            self.process(&batch).await?;
        }
        Ok(())
    }

    fn messages(&self) -> impl Stream<Item = Message> {
        let responses = stream::unfold((), move |()| async move {
            // Yielding ends the current chunk before the next request starts. Every receive counts as an attempt, so
            // the consumer must not fetch ahead while a batch waits for the database.
            tokio::task::yield_now().await;
            let messages = outage::retry(&self.shutdown, "SQS", || self.queue.receive()).await.ok()?;
            Some((messages, ()))
        });
        responses.flat_map(stream::iter)
    }

    async fn process(&self, messages: &[Message]) -> Result<(), Interrupted> {
        let mut events = Vec::new();
        let mut parsed = Vec::new();
        let mut malformed = Vec::new();
        for message in messages {
            match serde_json::from_str(message.body().unwrap_or_default()) {
                Ok(event) => {
                    events.push(event);
                    parsed.push(message);
                }
                Err(error) => malformed.push((message, Err(dead_letter(error)))),
            }
        }

        let results = tokio::select! {
            results = outage::retry_batch(&self.shutdown, || grant_credits(&self.pool, &events)) => results?,
            never = self.keep_hidden(messages) => match never {},
        };

        let finished = parsed.into_iter().zip(results).chain(malformed);
        for settled in join_all(finished.map(|(message, result)| self.settle(message, result))).await {
            if let Err(error) = settled {
                eprintln!("failed to settle a message, so it will be delivered again: {error:#}");
            }
        }
        Ok(())
    }

    /// Extends the visibility timeout until cancelled, so that other consumers do not use up these messages' attempts.
    async fn keep_hidden(&self, messages: &[Message]) -> Infallible {
        sleep(SLOW_BATCH).await;
        loop {
            for hidden in join_all(messages.iter().map(|message| self.queue.hide(message, VISIBILITY_EXTENSION))).await
            {
                if let Err(error) = hidden {
                    eprintln!("failed to extend a visibility timeout: {error:#}");
                }
            }
            sleep(VISIBILITY_EXTENSION / 3).await;
        }
    }

    async fn settle(&self, message: &Message, result: sqlx::Result<Outcome<i64>>) -> anyhow::Result<()> {
        let id = message.message_id().unwrap_or_default();
        match result {
            Ok(outcome) => println!("{id}: {}", outcome.as_str()),
            Err(error) => match self.verdict(queue::attempt(message), &error) {
                Verdict::RetryAfter(delay) => {
                    eprintln!("{id}: retrying in {delay:?}: {error}");
                    return self.queue.hide(message, delay).await;
                }
                Verdict::DeadLetter => {
                    eprintln!("{id}: dead letter: {error}");
                    store_dead_letter(&self.pool, id, message.body().unwrap_or_default(), &error).await?;
                }
            },
        }
        // If this request is lost, the message comes back as a duplicate.
        self.queue.delete(message).await
    }

    fn verdict(&self, attempt: u32, error: &sqlx::Error) -> Verdict {
        if !self.queue.has_redrive_policy {
            return self.policy.verdict(attempt, error);
        }
        // SQS moves the message after `maxReceiveCount` receives. A permanent failure uses them up without waiting.
        match Disposition::of(error) {
            Disposition::Retry => Verdict::RetryAfter(self.policy.delay(attempt)),
            Disposition::DeadLetter => Verdict::RetryAfter(Duration::ZERO),
        }
    }
}
