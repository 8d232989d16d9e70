//! The JetStream resources: a stream, its durable consumer, and a subject for dead letters.

use std::time::Duration;

use async_nats::header::NATS_MESSAGE_ID;
use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::stream::{self, RetentionPolicy};
use async_nats::jetstream::{self, Message};
use async_nats::{Client, HeaderMap};

pub(crate) const CREDITS: &str = "credits.granted";
const DEAD_LETTERS: &str = "credits.dead";

/// How long the server waits before it redelivers an unacknowledged message. It should exceed the slowest batch.
const ACK_WAIT: Duration = Duration::from_secs(10);
const UNLIMITED: i64 = -1;

const MAX_ERROR_BYTES: usize = 256;
/// An upper bound on the size of the headers that a dead letter gains.
const ADDED_HEADER_BYTES: usize = MAX_ERROR_BYTES + 128;

/// Creates the stream if it is missing, and creates or updates the consumer.
pub(crate) async fn declare(client: &Client) -> Result<PullConsumer, async_nats::Error> {
    let stream = stream::Config {
        name: "credits".to_owned(),
        subjects: vec![CREDITS.to_owned(), DEAD_LETTERS.to_owned()],
        // Acknowledging a message deletes it.
        retention: RetentionPolicy::WorkQueue,
        ..stream::Config::default()
    };
    let consumer = pull::Config {
        durable_name: Some("billing".to_owned()),
        filter_subject: CREDITS.to_owned(),
        ack_policy: AckPolicy::Explicit,
        ack_wait: ACK_WAIT,
        // A message that waits for a retry counts as pending. With the default of 1,000, that many failing messages
        // would block all others. The pull batch size already limits how many this process holds.
        max_ack_pending: UNLIMITED,
        // The attempt limit is ours to enforce. At its own limit, the server would stop without a dead letter.
        max_deliver: UNLIMITED,
        ..pull::Config::default()
    };
    let stream = jetstream::new(client.clone()).get_or_create_stream(stream).await?;
    Ok(stream.create_consumer(consumer).await?)
}

/// Returns which attempt this delivery is, starting at 1.
pub(crate) fn attempt(message: &Message) -> u32 {
    message.info().ok().and_then(|info| info.delivered.try_into().ok()).unwrap_or(1)
}

/// Copies a message to the dead-letter subject, and waits until the stream has stored it.
pub(crate) async fn publish_dead_letter(
    client: &Client,
    message: &Message,
    error: &sqlx::Error,
) -> Result<(), async_nats::Error> {
    let mut headers = application_headers(message);
    // A message that is close to the size limit has no room for more headers.
    if message.length + ADDED_HEADER_BYTES <= client.server_info().max_payload {
        // If we crash before acknowledging the original, the server discards the second copy by this id.
        headers.insert(NATS_MESSAGE_ID, format!("dead-letter-{}", message.info()?.stream_sequence));
        let one_line: String = error.to_string().escape_default().take(MAX_ERROR_BYTES).collect();
        headers.insert("Dead-Letter-Reason", one_line);
    }
    let confirmation = message.context.publish_with_headers(DEAD_LETTERS, headers, message.payload.clone()).await?;
    confirmation.await?;
    Ok(())
}

/// Leaves out headers such as `Nats-Msg-Id`, which would make the server discard or refuse the copy.
fn application_headers(message: &Message) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, values) in message.headers.iter().flat_map(HeaderMap::iter) {
        if !name.to_string().starts_with("Nats-") {
            for value in values {
                headers.append(name.clone(), value.clone());
            }
        }
    }
    headers
}
