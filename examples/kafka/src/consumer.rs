//! Reads records in batches, and retries or dead-letters the ones that fail.

use std::pin::pin;
use std::time::Duration;

use consumer_support::{Interrupted, RetryPolicy, Shutdown, Verdict, outage};
use futures_util::StreamExt as _;
use idempotent_runtime::Error;
use rdkafka::consumer::{Consumer as _, StreamConsumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::{ClientConfig, Message as _};
use sqlx::PgPool;

use crate::handler::{Record, grant_credits, store_dead_letter};
use crate::offsets::StoredOffsets;

const TOPIC: &str = "credits";
const BATCH_SIZE: usize = 64;

pub(crate) struct Consumer {
    pub(crate) pool: PgPool,
    pub(crate) policy: RetryPolicy,
    pub(crate) shutdown: Shutdown,
}

impl Consumer {
    /// Consumes until shutdown. Dropping the client then leaves the group, which hands over the partitions.
    pub(crate) async fn run(&self, brokers: &str) -> anyhow::Result<()> {
        let client: StreamConsumer<_> = ClientConfig::new()
            .set("bootstrap.servers", brokers)
            .set("group.id", "billing")
            .set("enable.auto.commit", "false") // The offsets are in the database.
            .set("auto.offset.reset", "error") // The default would silently skip to the end of the partition.
            .set("session.timeout.ms", "6000") // How long a killed process keeps its partitions.
            .create_with_context(StoredOffsets { pool: self.pool.clone(), shutdown: self.shutdown.clone() })?;
        client.subscribe(&[TOPIC])?;
        println!("waiting for records in `{TOPIC}`");

        // `ready_chunks` takes what has already arrived, so a lone record does not wait for a full batch.
        let mut batches = pin!(client.stream().ready_chunks(BATCH_SIZE).take_until(self.shutdown.cancelled()));
        while let Some(batch) = batches.next().await {
            let mut records = Vec::new();
            for received in batch {
                match received {
                    Ok(message) => records.push(Record {
                        partition: message.partition(),
                        offset: message.offset(),
                        payload: message.payload().unwrap_or_default().to_vec(),
                        failed_attempts: 0,
                    }),
                    Err(error) => check_recoverable(error)?,
                }
            }
            // Finish the batch before reading on. A failed record would be stale once a later one had committed.
            while !records.is_empty() {
                records = self.attempt(records).await?;
            }
        }
        Ok(())
    }

    /// Tries each record once. Returns those that need another attempt, after waiting out their backoff.
    async fn attempt(&self, records: Vec<Record>) -> Result<Vec<Record>, Interrupted> {
        let results = outage::retry_batch(&self.shutdown, || grant_credits(&self.pool, &records)).await?;

        let mut remaining = Vec::new();
        let mut backoff = Duration::ZERO;
        for (mut record, result) in records.into_iter().zip(results) {
            let Record { partition, offset, .. } = record;
            match result {
                Ok(outcome) => println!("{partition}/{offset}: {}", outcome.as_str()),
                // It did not run, because an earlier record of its partition failed.
                Err(error) if matches!(Error::find(&error), Some(Error::PredecessorFailed { .. })) => {
                    remaining.push(record);
                }
                Err(error) => {
                    record.failed_attempts += 1;
                    match self.policy.verdict(record.failed_attempts, &error) {
                        Verdict::RetryAfter(delay) => {
                            println!("{partition}/{offset}: retrying in {delay:?}: {error}");
                            backoff = backoff.max(delay);
                            remaining.push(record);
                        }
                        Verdict::DeadLetter => {
                            println!("{partition}/{offset}: dead letter: {error}");
                            let store = || store_dead_letter(&self.pool, &record, &error);
                            outage::retry(&self.shutdown, "the database", store).await?;
                        }
                    }
                }
            }
        }

        if !backoff.is_zero() {
            self.shutdown.run_until_cancelled(tokio::time::sleep(backoff)).await.ok_or(Interrupted)?;
        }
        Ok(remaining)
    }
}

/// Logs an error that the client recovers from by itself, and returns any other.
///
/// Ignoring all errors would lose data: the client skips records that it cannot decompress, for example.
fn check_recoverable(error: KafkaError) -> anyhow::Result<()> {
    match error {
        KafkaError::MessageConsumption(
            Code::AllBrokersDown
            | Code::BrokerTransportFailure
            | Code::CoordinatorLoadInProgress
            | Code::CoordinatorNotAvailable
            | Code::LeaderNotAvailable
            | Code::NotCoordinator
            | Code::OperationTimedOut
            | Code::PollExceeded
            | Code::RequestTimedOut
            | Code::Resolve
            | Code::UnknownTopicOrPartition,
        ) => {
            eprintln!("Kafka is unavailable: {error}");
            Ok(())
        }
        KafkaError::MessageConsumption(Code::AutoOffsetReset) => anyhow::bail!(
            "a stored offset is out of range: unread records or transaction markers have expired, or the topic was \
             recreated. To resume at the oldest record, delete the partition's row in `processed_messages_positions` \
             and archive its rows from `dead_letters`"
        ),
        error => Err(error.into()),
    }
}
