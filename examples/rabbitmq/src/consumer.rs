//! Processes deliveries concurrently, and tells the broker what became of each.

use std::time::Duration;

use anyhow::Context as _;
use consumer_support::{RetryPolicy, Shutdown, Verdict, outage};
use futures_util::StreamExt as _;
use idempotent_runtime::dead_letter;
use lapin::message::Delivery;
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicQosOptions, BasicRejectOptions, ConfirmSelectOptions};
use lapin::types::FieldTable;
use lapin::{Channel, Connection, ConnectionProperties};
use sqlx::PgPool;

use crate::handler::grant_credit;
use crate::queues::{self, CREDITS};

/// How many messages are processed at once. The broker sends no more until one is settled.
const PREFETCH: u16 = 10;
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
const REPLY_SUCCESS: u16 = 200;

pub(crate) struct Consumer {
    pub(crate) pool: PgPool,
    pub(crate) policy: RetryPolicy,
    pub(crate) shutdown: Shutdown,
}

impl Consumer {
    /// Consumes until shutdown, and reconnects whenever the subscription ends.
    pub(crate) async fn run(&self, url: &str) -> anyhow::Result<()> {
        let (mut connection, mut channel) = self.connect(url).await.context("cannot set up the queues at AMQP_URL")?;
        loop {
            if let Err(error) = self.consume(&channel).await {
                eprintln!("the subscription failed: {error}");
            }
            // This only fails if the connection is already gone. Either way, unsettled messages are requeued.
            let _ = connection.close(REPLY_SUCCESS, "".into()).await;
            if self.shutdown.is_cancelled() {
                return Ok(());
            }
            tokio::time::sleep(RECONNECT_DELAY).await;
            (connection, channel) = outage::retry(&self.shutdown, "RabbitMQ", || self.connect(url)).await?;
        }
    }

    async fn connect(&self, url: &str) -> anyhow::Result<(Connection, Channel)> {
        let connection = Connection::connect(url, ConnectionProperties::default()).await?;
        let channel = connection.create_channel().await?;
        queues::declare(&channel, &self.policy).await?;
        channel.confirm_select(ConfirmSelectOptions::default()).await?;
        channel.basic_qos(PREFETCH, BasicQosOptions::default()).await?;
        Ok((connection, channel))
    }

    /// Returns when the subscription ends or a shutdown is requested, once the messages in flight are finished.
    async fn consume(&self, channel: &Channel) -> lapin::Result<()> {
        let options = BasicConsumeOptions::default();
        let deliveries = channel.basic_consume(CREDITS.into(), "".into(), options, FieldTable::default()).await?;
        println!("waiting for messages in `{CREDITS}`");

        deliveries
            .take_until(self.shutdown.cancelled())
            .for_each_concurrent(usize::from(PREFETCH), async |received| match received {
                Ok(delivery) => {
                    if let Err(error) = self.process(channel, &delivery).await {
                        eprintln!("failed to settle a message, so it will be delivered again: {error}");
                    }
                }
                Err(error) => eprintln!("RabbitMQ is unavailable: {error}"),
            })
            .await;
        // Closing the channel waits until the broker has received our acknowledgements.
        channel.close(REPLY_SUCCESS, "".into()).await
    }

    async fn process(&self, channel: &Channel, delivery: &Delivery) -> anyhow::Result<()> {
        let result = match serde_json::from_slice(&delivery.data) {
            // The message keeps its prefetch slot while this waits for the database, so an outage pauses the queue.
            Ok(event) => outage::retry_message(&self.shutdown, || grant_credit(&self.pool, &event)).await?,
            Err(error) => Err(dead_letter(error)),
        };

        let attempt = queues::attempt(delivery);
        let kind = if delivery.redelivered || attempt > 1 { "redelivery" } else { "delivery" };
        match result {
            Ok(outcome) => {
                println!("{kind}: {}", outcome.as_str());
                // If this acknowledgement is lost, the message comes back as a duplicate.
                delivery.ack(BasicAckOptions::default()).await?;
            }
            Err(error) => match self.policy.verdict(attempt, &error) {
                Verdict::RetryAfter(delay) => {
                    println!("{kind}: retrying in {delay:?}: {error}");
                    self.retry_later(channel, delivery, delay).await?;
                }
                Verdict::DeadLetter => {
                    println!("{kind}: dead letter: {error}");
                    delivery.reject(BasicRejectOptions { requeue: false }).await?;
                }
            },
        }
        Ok(())
    }

    async fn retry_later(&self, channel: &Channel, delivery: &Delivery, delay: Duration) -> lapin::Result<()> {
        if queues::publish_retry(channel, delivery, delay).await? {
            delivery.ack(BasicAckOptions::default()).await?;
        } else {
            eprintln!("the retry queue is full or missing, so the message waits in the consumer");
            self.shutdown.run_until_cancelled(tokio::time::sleep(delay)).await;
            // Use `reject`. From RabbitMQ 4.3, `nack` does not count toward the delivery limit.
            delivery.reject(BasicRejectOptions { requeue: true }).await?;
        }
        Ok(())
    }
}
