//! Finds the partitions whose position is outside their log, and says how to repair each.

use std::ops::Range;
use std::time::Duration;

use anyhow::Context as _;
use consumer_support::outage;
use idempotent_runtime::dead_letter;
use rdkafka::consumer::Consumer as _;
use tokio::task::block_in_place;

use crate::handler::{CONSUMER, Record, TOPIC, store_dead_letter};
use crate::offsets::{Client, StoredOffsets, next_offset};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, PartialEq)]
enum Cause {
    /// The log is empty, and only its last offset was never read. That is where a transaction leaves its marker.
    LastOffsetExpired,
    Expired,
    Truncated,
}

fn find_cause(next: i64, log: &Range<i64>) -> Option<Cause> {
    if next > log.end {
        Some(Cause::Truncated)
    } else if next >= log.start {
        None
    } else if next + 1 == log.end {
        Some(Cause::LastOffsetExpired)
    } else {
        Some(Cause::Expired)
    }
}

/// Examines the assigned partitions, because the client's error names none. After `Ok`, a new client can resume.
pub(crate) async fn resolve(client: &Client) -> anyhow::Result<()> {
    let StoredOffsets { pool, shutdown, .. } = &**client.context();
    let mut problems = Vec::new();
    let mut has_repaired = false;
    for assignment in client.assignment()?.elements() {
        let partition = assignment.partition();
        let Some(next) = outage::retry_database(shutdown, || next_offset(pool, partition)).await? else { continue };
        let (start, end) = block_in_place(|| client.fetch_watermarks(TOPIC, partition, REQUEST_TIMEOUT))
            .with_context(|| format!("a stored offset is out of range, and partition {partition} does not answer"))?;
        match find_cause(next, &(start..end)) {
            None => {}
            Some(Cause::LastOffsetExpired) => {
                // Kafka cannot say what the offset held, so leave a trace of it.
                let record = Record { partition, offset: next, payload: None, failed_attempts: 0 };
                let error = dead_letter("expired unread; a lost record, unless the producer uses transactions");
                println!("{partition}/{next}: dead letter: {error}");
                outage::retry_database(shutdown, || store_dead_letter(pool, &record, &error)).await?;
                has_repaired = true;
            }
            Some(Cause::Expired) => problems.push(describe_expiry(partition, next, start)),
            Some(Cause::Truncated) => problems.push(describe_truncation(partition, next, end)),
        }
    }
    anyhow::ensure!(problems.is_empty(), "a stored offset is out of range\n{}", problems.join("\n"));
    anyhow::ensure!(
        has_repaired,
        "an offset was out of range, but every position is within its log now. A partition may have been truncated \
         and written again: look for that in the brokers' logs, and move its position back to the last offset that \
         survived"
    );
    Ok(())
}

fn describe_expiry(partition: i32, next: i64, start: i64) -> String {
    format!(
        "partition {partition} of `{TOPIC}`: offsets {next} to {} expired unread. Have their producer publish them \
         again. To resume at the oldest record, run:\n{}",
        start - 1,
        resume_statement(partition, start)
    )
}

fn describe_truncation(partition: i32, next: i64, end: i64) -> String {
    format!(
        "partition {partition} of `{TOPIC}` was truncated: its next offset is {end}, but the database expects {next}. \
         The records that survived are already applied, so set the position to the last of them (-1 if the topic was \
         recreated), and move the partition's later rows out of `dead_letters`. If nothing has been published since \
         the truncation, run:\n{}",
        resume_statement(partition, end)
    )
}

fn resume_statement(partition: i32, next: i64) -> String {
    format!(
        "UPDATE processed_messages_positions SET number = {} \
         WHERE consumer = '{CONSUMER}' AND entity = '{TOPIC}/{partition}';",
        next - 1
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_follows_from_the_ends_of_the_log() {
        let causes = [4, 5, 6, 7].map(|next| find_cause(next, &(5..6)));
        assert_eq!(causes, [Some(Cause::Expired), None, None, Some(Cause::Truncated)]);
        let causes = [3, 4, 5, 6].map(|next| find_cause(next, &(5..5)));
        assert_eq!(causes, [Some(Cause::Expired), Some(Cause::LastOffsetExpired), None, Some(Cause::Truncated)]);
    }
}
