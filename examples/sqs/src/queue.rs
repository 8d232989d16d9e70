//! The SQS requests that the consumer makes.

use std::time::Duration;

use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::Message;
use aws_sdk_sqs::types::MessageSystemAttributeName::ApproximateReceiveCount;
use aws_sdk_sqs::types::QueueAttributeName::RedrivePolicy;

/// The most messages that SQS returns at once.
pub(crate) const BATCH_SIZE: u8 = 10;
const LONG_POLL_SECONDS: i32 = 20;

pub(crate) struct Queue {
    client: Client,
    url: String,
    pub(crate) has_redrive_policy: bool,
}

impl Queue {
    pub(crate) async fn open(client: Client, url: String) -> anyhow::Result<Self> {
        let response = client.get_queue_attributes().queue_url(&url).attribute_names(RedrivePolicy).send().await?;
        let has_redrive_policy = response.attributes().is_some_and(|found| found.contains_key(&RedrivePolicy));
        Ok(Self { client, url, has_redrive_policy })
    }

    pub(crate) async fn receive(&self) -> anyhow::Result<Vec<Message>> {
        let request = self
            .client
            .receive_message()
            .queue_url(&self.url)
            .max_number_of_messages(BATCH_SIZE.into())
            .wait_time_seconds(LONG_POLL_SECONDS)
            .message_system_attribute_names(ApproximateReceiveCount);
        Ok(request.send().await?.messages.unwrap_or_default())
    }

    pub(crate) async fn delete(&self, message: &Message) -> anyhow::Result<()> {
        let request = self.client.delete_message().queue_url(&self.url);
        request.set_receipt_handle(message.receipt_handle.clone()).send().await?;
        Ok(())
    }

    /// Hides a message from all consumers for `duration`, rounded up to whole seconds.
    pub(crate) async fn hide(&self, message: &Message, duration: Duration) -> anyhow::Result<()> {
        let seconds = duration.as_millis().div_ceil(1000).try_into()?;
        let request = self.client.change_message_visibility().queue_url(&self.url).visibility_timeout(seconds);
        request.set_receipt_handle(message.receipt_handle.clone()).send().await?;
        Ok(())
    }
}

/// Returns which attempt this delivery is, starting at 1.
pub(crate) fn attempt(message: &Message) -> u32 {
    let count = message.attributes().and_then(|attributes| attributes.get(&ApproximateReceiveCount));
    count.and_then(|count| count.parse().ok()).unwrap_or(1)
}
