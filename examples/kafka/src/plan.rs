//! Decides what follows one attempt at a batch.
//!
//! A dead letter advances its partition's position, which makes every earlier record stale. So once a record needs
//! another attempt, the failures after it in its partition wait too.

use std::time::Duration;

use consumer_support::{RetryPolicy, Verdict};
use idempotent_runtime::{Error, Outcome, needs_repair};

use crate::handler::Record;

#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) dead_letters: Vec<DeadLetter>,
    /// The records that run again after `backoff`, in their original order.
    pub(crate) remaining: Vec<Record>,
    pub(crate) backoff: Duration,
}

pub(crate) struct DeadLetter {
    pub(crate) record: Record,
    pub(crate) error: sqlx::Error,
    /// Whether an earlier record of the partition runs again, so that the position must stay where it is.
    pub(crate) is_blocked: bool,
}

impl Plan {
    /// Adds the next record of the batch. It has no result if it met an outage or was held back.
    pub(crate) fn add(&mut self, mut record: Record, result: Option<sqlx::Result<Outcome<()>>>, policy: &RetryPolicy) {
        let Record { partition, offset, .. } = record;
        let is_blocked = self.remaining.iter().any(|earlier| earlier.partition == partition);
        match result {
            None => self.remaining.push(record),
            Some(Ok(outcome)) => println!("{partition}/{offset}: {}", outcome.as_str()),
            // The partition's previous owner is stuck in a transaction. That says nothing about this record.
            Some(Err(error)) if matches!(Error::find(&error), Some(Error::InProgress { .. })) => {
                println!("{partition}/{offset}: waiting for another consumer: {error}");
                self.retry(record, policy.delay(1));
            }
            // A record that needs a repair cannot wait. It is stored without advancing the position.
            Some(Err(error)) if is_blocked && !needs_repair(&error) => self.retry(record, policy.delay(1)),
            Some(Err(error)) => {
                record.failed_attempts += 1;
                match policy.verdict(record.failed_attempts, &error) {
                    Verdict::RetryAfter(delay) => {
                        println!("{partition}/{offset}: retrying in {delay:?}: {error}");
                        self.retry(record, delay);
                    }
                    Verdict::DeadLetter => {
                        println!("{partition}/{offset}: dead letter: {error}");
                        self.dead_letters.push(DeadLetter { record, error, is_blocked });
                    }
                }
            }
        }
    }

    fn retry(&mut self, record: Record, delay: Duration) {
        self.remaining.push(record);
        self.backoff = self.backoff.max(delay);
    }
}

#[cfg(test)]
mod tests {
    use idempotent_runtime::dead_letter;

    use super::*;

    #[test]
    fn a_dead_letter_never_passes_a_record_that_runs_again() {
        let policy = RetryPolicy::from_env(8).unwrap();
        let record = |partition, offset| Record { partition, offset, payload: None, failed_attempts: 0 };
        for unfinished in [None, Some(Err(sqlx::Error::RowNotFound))] {
            let mut plan = Plan::default();
            plan.add(record(0, 4), Some(Err(dead_letter("malformed"))), &policy);
            plan.add(record(0, 5), unfinished, &policy);
            plan.add(record(0, 6), Some(Err(dead_letter("malformed"))), &policy);
            plan.add(record(1, 7), Some(Err(dead_letter("malformed"))), &policy);

            assert_eq!(plan.dead_letters.iter().map(|letter| letter.record.offset).collect::<Vec<_>>(), [4, 7]);
            assert_eq!(plan.remaining.iter().map(|record| record.offset).collect::<Vec<_>>(), [5, 6]);
            assert_eq!(plan.remaining[1].failed_attempts, 0);
        }
    }
}
