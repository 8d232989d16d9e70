//! Copies failed messages to the retry queues.

use std::time::Duration;

use lapin::message::Delivery;
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::{Channel, Confirmation, Connection, ConnectionProperties};
use tokio::sync::Mutex;

use crate::queues::{retry_properties, retry_queue};

/// A connection that only publishes. Dropping it starts to close the connection.
///
/// A broker that is short of memory or disk space stops reading from any connection that publishes. On the consumer's
/// connection, one failed message would then hold up every acknowledgement.
pub(crate) struct Publisher {
    connection: Connection,
    /// The channels that have no unconfirmed message.
    ///
    /// lapin gives a returned message to whichever publish on its channel is confirmed next, so with two at once, a copy
    /// that was discarded could pass for stored. Each publish therefore takes a channel for itself, and puts it back
    /// only after the confirmation. One that fails or times out drops its channel.
    idle_channels: Mutex<Vec<Channel>>,
}

impl Publisher {
    pub(crate) async fn connect(url: &str) -> lapin::Result<Self> {
        let connection = Connection::connect(url, ConnectionProperties::default()).await?;
        Ok(Self { connection, idle_channels: Mutex::default() })
    }

    /// Copies a message to the retry queue for `delay`. Returns whether the broker has stored the copy.
    pub(crate) async fn publish_retry(&self, delivery: &Delivery, delay: Duration) -> lapin::Result<bool> {
        let channel = self.take_channel().await?;
        // Without `mandatory`, the broker would confirm and discard a message for a queue that was deleted.
        let options = BasicPublishOptions { mandatory: true, ..BasicPublishOptions::default() };
        let queue = retry_queue(delay).into();
        let sent = channel.basic_publish("".into(), queue, options, &delivery.data, retry_properties(delivery)).await?;
        let confirmation = sent.await?;
        self.idle_channels.lock().await.push(channel);
        Ok(matches!(confirmation, Confirmation::Ack(None)))
    }

    /// Returns whether the broker has announced that it has stopped reading.
    pub(crate) fn is_blocked(&self) -> bool {
        self.connection.status().blocked()
    }

    async fn take_channel(&self) -> lapin::Result<Channel> {
        if let Some(channel) = self.idle_channels.lock().await.pop() {
            return Ok(channel);
        }
        let channel = self.connection.create_channel().await?;
        channel.confirm_select(ConfirmSelectOptions::default()).await?;
        Ok(channel)
    }
}
