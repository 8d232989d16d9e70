//! Processes deliveries concurrently, and tells the broker what became of each.

use std::pin::pin;
use std::time::Duration;

use anyhow::Context as _;
use consumer_support::{RetryPolicy, Shutdown, Verdict, outage, repairs, with_timeout};
use futures_util::StreamExt as _;
use idempotent_runtime::{dead_letter, needs_repair};
use lapin::message::Delivery;
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicQosOptions, BasicRejectOptions};
use lapin::types::FieldTable;
use lapin::{Channel, Connection, ConnectionProperties};
use sqlx::PgPool;

use crate::handler::{CONSUMER, CreditGranted, grant_credit};
use crate::publisher::Publisher;
use crate::queues::{self, CREDITS, REPLY_SUCCESS};

/// How many messages are processed at once. The broker sends no more until one is settled.
const PREFETCH: u16 = 10;
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

pub(crate) struct Consumer {
    pub(crate) pool: PgPool,
    pub(crate) policy: RetryPolicy,
    pub(crate) shutdown: Shutdown,
}

impl Consumer {
    /// Consumes until shutdown, and reconnects whenever the subscription ends.
    pub(crate) async fn run(&self, url: &str) -> anyhow::Result<()> {
        let connect = || async { with_timeout(self.connect(url)).await? };
        let (mut connection, mut channel, mut publisher) =
            connect().await.context("cannot set up the queues at AMQP_URL")?;
        loop {
            if let Err(error) = self.consume(&channel, publisher).await {
                eprintln!("the subscription failed: {error}");
            }
            // This only fails if the connection is gone or stalled. Either way, unsettled messages are requeued.
            let _ = with_timeout(connection.close(REPLY_SUCCESS, "".into())).await;
            if self.shutdown.is_cancelled() {
                return Ok(());
            }
            tokio::time::sleep(RECONNECT_DELAY).await;
            (connection, channel, publisher) = outage::retry(&self.shutdown, "RabbitMQ", connect).await?;
        }
    }

    async fn connect(&self, url: &str) -> anyhow::Result<(Connection, Channel, Publisher)> {
        let connection = Connection::connect(url, ConnectionProperties::default()).await?;
        queues::declare_dead_letters(&connection).await?;
        let channel = connection.create_channel().await?;
        queues::declare(&channel, &self.policy).await?;
        channel.basic_qos(PREFETCH, BasicQosOptions::default()).await?;
        Ok((connection, channel, Publisher::connect(url).await?))
    }

    /// Returns when the subscription ends or a shutdown is requested, once the messages in flight are finished.
    async fn consume(&self, channel: &Channel, publisher: Publisher) -> anyhow::Result<()> {
        let options = BasicConsumeOptions::default();
        let subscribe = channel.basic_consume(CREDITS.into(), "".into(), options, FieldTable::default());
        let deliveries = with_timeout(subscribe).await??;
        println!("waiting for messages in `{CREDITS}`");

        let stop = self.shutdown.child_token();
        deliveries
            .take_until(stop.cancelled())
            .for_each_concurrent(usize::from(PREFETCH), async |received| match received {
                Ok(delivery) => {
                    if let Err(error) = self.process(&publisher, &delivery).await {
                        eprintln!("failed to settle a message, so it will be delivered again: {error}");
                        // The message holds its prefetch slot until the channel closes.
                        stop.cancel();
                    }
                }
                Err(error) => eprintln!("RabbitMQ is unavailable: {error}"),
            })
            .await;
        // Closing the channel waits until the broker has received our acknowledgements.
        Ok(with_timeout(channel.close(REPLY_SUCCESS, "".into())).await??)
    }

    async fn process(&self, publisher: &Publisher, delivery: &Delivery) -> anyhow::Result<()> {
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
                with_timeout(delivery.ack(BasicAckOptions::default())).await??;
            }
            Err(error) if needs_repair(&error) => {
                let event: CreditGranted = serde_json::from_slice(&delivery.data)?;
                repairs::store(&self.pool, CONSUMER, &event.id, &delivery.data, error).await;
                with_timeout(delivery.ack(BasicAckOptions::default())).await??;
            }
            Err(error) => match self.policy.verdict(attempt, &error) {
                Verdict::RetryAfter(delay) => {
                    println!("{kind}: retrying in {delay:?}: {error}");
                    self.retry_later(publisher, delivery, delay).await?;
                }
                Verdict::DeadLetter => {
                    println!("{kind}: dead letter: {error}");
                    with_timeout(delivery.reject(BasicRejectOptions { requeue: false })).await??;
                }
            },
        }
        Ok(())
    }

    async fn retry_later(&self, publisher: &Publisher, delivery: &Delivery, delay: Duration) -> anyhow::Result<()> {
        if self.copy_for_retry(publisher, delivery, delay).await? {
            with_timeout(delivery.ack(BasicAckOptions::default())).await??;
        } else {
            eprintln!("the retry queue is full or missing, so the message waits in the consumer");
            self.shutdown.run_until_cancelled(tokio::time::sleep(delay)).await;
            // Use `reject`. From RabbitMQ 4.3, `nack` does not count toward the delivery limit.
            with_timeout(delivery.reject(BasicRejectOptions { requeue: true })).await??;
        }
        Ok(())
    }

    /// Returns whether the broker has stored the copy.
    async fn copy_for_retry(
        &self,
        publisher: &Publisher,
        delivery: &Delivery,
        delay: Duration,
    ) -> anyhow::Result<bool> {
        let mut publish = pin!(publisher.publish_retry(delivery, delay));
        loop {
            // The broker requeues the messages of a closed channel, so a copy would be a second message.
            anyhow::ensure!(delivery.acker.usable(), "its channel has closed");
            match with_timeout(&mut publish).await {
                // Reconnecting would not help. It would leave a blocked connection behind, and use up a delivery.
                Err(_) if publisher.is_blocked() && !self.shutdown.is_cancelled() => {
                    eprintln!("RabbitMQ is short of memory or disk space, so a retry waits in the consumer");
                }
                result => return Ok(result??),
            }
        }
    }
}
