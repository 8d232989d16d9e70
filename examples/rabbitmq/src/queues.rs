//! The queues, and how a message moves between them.
//!
//! ```text
//! credits.retry.<ms> <-- copied after a failure -- credits -- rejected --> credits.dead
//!          '------------ expires after <ms> ---------^
//! ```
//!
//! A failed message waits in a retry queue. If it waited in the consumer, it would occupy a prefetch slot, and a few
//! failing messages would block all others. Each delay has its own queue, because messages only expire at the head.

use std::time::Duration;

use consumer_support::RetryPolicy;
use lapin::message::Delivery;
use lapin::options::QueueDeclareOptions;
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection, ErrorKind};

pub(crate) const CREDITS: &str = "credits";
const DEAD_LETTERS: &str = "credits.dead";
const FAILED_ATTEMPTS: &str = "failed-attempts";
const PERSISTENT: u8 = 2;
pub(crate) const REPLY_SUCCESS: u16 = 200;
const PRECONDITION_FAILED: u16 = 406;

/// The broker's own limit. It catches a message that crashes the consumer before an attempt can be counted.
const DELIVERY_LIMIT: i32 = 100;

/// Declares the dead-letter queue as a classic queue, whatever the broker's default type. An existing one is kept.
///
/// From RabbitMQ 4, a quorum queue deletes a message on its 21st requeue, and looking at a dead letter requeues it.
///
/// The queue must have no length limit, as `main.rs` explains. If a policy sets one anyway, the queue refuses new dead
/// letters instead of dropping its oldest.
pub(crate) async fn declare_dead_letters(connection: &Connection) -> lapin::Result<()> {
    // A refused declaration closes its channel.
    let channel = connection.create_channel().await?;
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("classic".into()));
    arguments.insert("x-overflow".into(), AMQPValue::LongString("reject-publish".into()));
    let Err(error) = channel.queue_declare(DEAD_LETTERS.into(), QueueDeclareOptions::durable(), arguments).await else {
        return channel.close(REPLY_SUCCESS, "".into()).await;
    };
    if !matches!(error.kind(), ErrorKind::ProtocolError(refusal) if refusal.get_id() == PRECONDITION_FAILED) {
        return Err(error);
    }
    eprintln!(
        "keeping the existing `{DEAD_LETTERS}`. It must have no length limit, because dead letters that it refuses \
         wait in `{CREDITS}`, counted as `messages_dlx`, and can block good messages. Give it a policy without a \
         limit, at a higher priority than any other. Only one policy applies to a queue, so in the same policy set \
         `overflow` to `reject-publish`, or a limit would drop its oldest dead letters. Only if it is a quorum queue \
         on RabbitMQ 4, also set `delivery-limit` to {} there, or it deletes a dead letter on its 21st requeue. This \
         warning appears whatever the policy says: {error}",
        i32::MAX
    );
    Ok(())
}

/// Declares the main queue and the retry queues.
pub(crate) async fn declare(channel: &Channel, policy: &RetryPolicy) -> anyhow::Result<()> {
    let durable = QueueDeclareOptions::durable();
    let mut arguments = quorum_queue_arguments(DEAD_LETTERS);
    arguments.insert("x-delivery-limit".into(), AMQPValue::LongInt(DELIVERY_LIMIT));
    channel.queue_declare(CREDITS.into(), durable, arguments).await?;

    for attempt in 1..policy.max_attempts() {
        let delay = policy.delay(attempt);
        let mut arguments = quorum_queue_arguments(CREDITS);
        arguments.insert("x-message-ttl".into(), AMQPValue::LongInt(delay.as_millis().try_into()?));
        channel.queue_declare(retry_queue(delay).into(), durable, arguments).await?;
        if delay == policy.delay(attempt + 1) {
            break; // All later attempts share the longest delay.
        }
    }
    Ok(())
}

/// Describes a quorum queue whose rejected and expired messages move to the queue `target`.
fn quorum_queue_arguments(target: &str) -> FieldTable {
    let mut arguments = FieldTable::default();
    for (name, value) in [
        ("x-queue-type", "quorum"),
        ("x-dead-letter-exchange", ""),
        ("x-dead-letter-routing-key", target),
        // Keep a message until the target has confirmed it. This strategy requires `reject-publish`.
        ("x-dead-letter-strategy", "at-least-once"),
        ("x-overflow", "reject-publish"),
    ] {
        arguments.insert(name.into(), AMQPValue::LongString(value.into()));
    }
    arguments
}

pub(crate) fn retry_queue(delay: Duration) -> String {
    format!("{CREDITS}.retry.{}", delay.as_millis())
}

/// Returns which attempt this delivery is, starting at 1.
pub(crate) fn attempt(delivery: &Delivery) -> u32 {
    let header = delivery.properties.headers().as_ref().and_then(|headers| headers.inner().get(FAILED_ATTEMPTS));
    let failed = header.and_then(AMQPValue::as_long_long_int).and_then(|count| u32::try_from(count).ok());
    failed.unwrap_or(0).saturating_add(1)
}

/// Counts the attempt, and keeps the properties that describe the message.
///
/// Those that the broker acts on are left out. It would refuse another account's `user_id`, cut the delay short for an
/// `expiration`, route extra copies for `CC`, and could mistake the history in `x-death` for a loop.
pub(crate) fn retry_properties(delivery: &Delivery) -> BasicProperties {
    let original = &delivery.properties;
    let mut headers = original.headers().clone().unwrap_or_default().inner().clone();
    headers.retain(|name, _| !matches!(name.as_str(), "CC" | "x-death" | "x-delivery-count"));
    headers.insert(FAILED_ATTEMPTS.into(), AMQPValue::LongLongInt(attempt(delivery).into()));

    let mut copy = BasicProperties::default().with_delivery_mode(PERSISTENT).with_headers(headers.into());
    let text_properties: [(_, fn(_, _) -> _); _] = [
        (original.app_id(), BasicProperties::with_app_id),
        (original.content_encoding(), BasicProperties::with_content_encoding),
        (original.content_type(), BasicProperties::with_content_type),
        (original.correlation_id(), BasicProperties::with_correlation_id),
        (original.kind(), BasicProperties::with_type),
        (original.message_id(), BasicProperties::with_message_id),
        (original.reply_to(), BasicProperties::with_reply_to),
    ];
    for (value, set) in text_properties {
        if let Some(value) = value {
            copy = set(copy, value.clone());
        }
    }
    if let Some(timestamp) = original.timestamp() {
        copy = copy.with_timestamp(*timestamp);
    }
    copy
}
