//! Keeps failed messages under `dead.{subject}`, and moves them back on request.

use std::time::Duration;

use anyhow::Context as _;
use async_nats::jetstream::consumer::pull;
use consumer_support::{repairs, with_timeout};
use futures_util::TryStreamExt as _;
use idempotent_runtime::needs_repair;

use crate::bank::Bank;
use crate::handlers::{CREDIT_CONSUMER, PAY_CONSUMER};

/// A payment or a deposit.
#[derive(serde::Deserialize)]
struct Transfer {
    id: String,
}

/// Stores a dead letter. One that needs a repair goes to the database, where [`redrive`] does not look.
pub(crate) async fn store(bank: &Bank, subject: &str, payload: &[u8], error: &anyhow::Error) -> anyhow::Result<()> {
    if needs_repair(error.as_ref()) {
        let transfer: Transfer = serde_json::from_slice(payload)?;
        let consumer = if subject == format!("{}.pay", bank.name) { PAY_CONSUMER } else { CREDIT_CONSUMER };
        repairs::store(&bank.pool, consumer, &transfer.id, payload, error).await;
        return Ok(());
    }
    // The reason is only logged, because a header could push the message over the server's size limit.
    tracing::error!(subject, error = error.to_string(), "dead-lettering the message");
    bank.publish(format!("dead.{subject}"), payload.to_vec()).await
}

/// Republishes the bank's dead letters under their original subjects, and returns their number.
pub(crate) async fn redrive(bank: &Bank) -> anyhow::Result<u64> {
    let name = format!("{}-redrive", bank.name);
    let config = pull::Config {
        durable_name: Some(name.clone()),
        filter_subject: format!("dead.{}.*", bank.name),
        ..pull::Config::default()
    };
    let stream = bank.stream().await?;
    let consumer = with_timeout(stream.create_consumer(config)).await??;

    // Counted up front, so that messages that fail again are left for the next redrive.
    let info = consumer.cached_info();
    let count = info.num_pending + u64::try_from(info.num_ack_pending)?;
    let mut messages = with_timeout(consumer.messages()).await??;
    for _ in 0..count {
        let next = tokio::time::timeout(Duration::from_mins(1), messages.try_next()).await;
        let message = next.context("timed out waiting for a dead letter")??.context("the subscription ended")?;
        bank.publish(message.subject.trim_start_matches("dead.").to_owned(), message.payload.to_vec()).await?;
        with_timeout(message.double_ack()).await?.map_err(anyhow::Error::from_boxed)?;
    }
    // A work queue allows one consumer per subject, so this one would block tools that inspect dead letters.
    with_timeout(stream.delete_consumer(&name)).await??;
    Ok(count)
}
