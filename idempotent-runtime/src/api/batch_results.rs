//! Collects the result of each message of a batch.

use std::io;

use tracing::Span;

use super::report::{Failed, report_failure, report_message};
use crate::claim::Claim;
use crate::database::Database;
use crate::error::Error;
use crate::outcome::Outcome;
use crate::pipeline::delivery::{Delivery, validate};
use crate::pipeline::duplicates::{Decode, skipped_outcome};
use crate::pipeline::schedule::{Blame, Cause, Group, Schedule};
use crate::telemetry;

/// Why the handler was not called for the rest of a group.
pub(super) enum Stop<E> {
    /// This message failed.
    Failed { index: usize, error: Failed<E> },
    /// The transaction ended while this message ran.
    Ended { index: usize },
}

/// The results so far. Every message is either on the schedule or has a result.
pub(super) struct Results<T, E> {
    pub(super) schedule: Schedule,
    pub(super) span: Span,
    pub(super) message_spans: Vec<Span>,
    slots: Vec<Option<Result<Outcome<T>, E>>>,
    decode: Option<Decode<T>>,
    /// Whether a handler ended a transaction. A redelivery would not report that again, so the results must be returned.
    must_be_returned: bool,
}

impl<T, E: From<sqlx::Error>> Results<T, E> {
    /// Schedules the messages, and fails those whose claims are invalid.
    pub(super) fn new<DB: Database>(claims: Vec<sqlx::Result<Claim>>, decode: Option<Decode<T>>) -> Self {
        let first = claims.iter().flatten().next();
        let span = first.map_or_else(Span::none, |first| telemetry::batch_span(first, claims.len()));

        let mut scheduled = Vec::with_capacity(claims.len());
        let mut invalid = Vec::new();
        for (index, claim) in claims.into_iter().enumerate() {
            match claim {
                Ok(mut claim) => {
                    claim.index = Some(index);
                    if let Err(error) = validate(&claim) {
                        invalid.push((index, error));
                    }
                    scheduled.push(Some(claim));
                }
                Err(error) => {
                    invalid.push((index, error));
                    scheduled.push(None);
                }
            }
        }

        let message_span = |claim: &Option<Claim>| claim.as_ref().map_or_else(Span::none, telemetry::message_span);
        let message_spans = span.in_scope(|| scheduled.iter().map(message_span).collect());
        let slots = scheduled.iter().map(|_| None).collect();
        let mut results = Self {
            schedule: Schedule::new(scheduled, DB::MAX_GROUP),
            span,
            message_spans,
            slots,
            decode,
            must_be_returned: false,
        };
        results.fail_all(invalid);
        results
    }

    /// Records a group that committed or had nothing new. `values` holds what the handler returned, in order.
    pub(super) fn group_succeeded(&mut self, group: &Group, delivery: &Delivery<'_>, values: Vec<T>) {
        self.schedule.group_succeeded(group);
        for (offset, value) in delivery.new_messages().zip(values) {
            self.record(group.indexes[offset], Ok(Outcome::Processed(value)));
        }
        for (offset, &index) in group.indexes.iter().enumerate() {
            if !delivery.work.outcomes[offset].is_processed() {
                self.record(index, skipped_outcome(delivery, offset, self.decode).map_err(Failed::Library));
            }
        }
    }

    /// Gives the error of a failed group to the messages that it belongs to, or returns it if it ends the batch.
    pub(super) fn group_failed<DB: Database>(
        &mut self,
        group: &Group,
        delivery: &Delivery<'_>,
        failed: Failed<Stop<E>>,
        started: &[usize],
    ) -> Result<(), E> {
        let cause = match &failed {
            Failed::Library(error) => Cause::Library(error),
            Failed::Handler(Stop::Failed { index, .. }) => Cause::Handler(*index),
            Failed::Handler(Stop::Ended { index }) => Cause::Ended(*index),
        };
        let blame = self.schedule.group_failed::<DB>(group, delivery, cause, started.len());

        let consumer = group.claims[0].consumer;
        let lost = |claim_kept| sqlx::Error::from(Error::TransactionLost { consumer, claim_kept });
        let error = match failed {
            Failed::Library(error) => Failed::Library(error),
            Failed::Handler(Stop::Failed { error, .. }) => error,
            Failed::Handler(Stop::Ended { .. }) => Failed::Library(lost(false)),
        };
        self.must_be_returned |= matches!(blame, Blame::CommittedEarly | Blame::Interrupted);
        match blame {
            Blame::Message(index) => self.fail(index, error),
            Blame::Undecided => {}
            Blame::CommittedEarly => {
                self.fail_all(delivery.new_messages().map(|offset| (group.indexes[offset], lost(true))).collect());
            }
            Blame::Interrupted => {
                self.fail_all(
                    started.iter().map(|index| (*index, Error::BatchInterrupted { consumer }.into())).collect(),
                );
            }
            Blame::Database => return self.abort(error),
        }
        Ok(())
    }

    /// Ends the batch after a database failure: with the outer `Err`, or else by failing each remaining message.
    pub(super) fn abort(&mut self, error: Failed<E>) -> Result<(), E> {
        if self.must_be_returned
            && let Failed::Library(error) = &error
        {
            let remaining = (0..self.slots.len()).filter(|index| self.slots[*index].is_none());
            // `sqlx::Error` cannot be cloned.
            self.fail_all(remaining.map(|index| (index, io::Error::other(error.to_string()).into())).collect());
            return Ok(());
        }

        let unfinished: Vec<_> = (0..self.slots.len()).filter_map(|index| self.schedule.finish(index)).collect();
        for span in &self.message_spans {
            span.record("outcome", "failed");
        }
        Err(report_failure(&self.span, &unfinished, error))
    }

    /// Returns the results, once the schedule is empty.
    pub(super) fn into_vec(self) -> Vec<Result<Outcome<T>, E>> {
        let result =
            |slot: Option<_>| slot.unwrap_or_else(|| unreachable!("a message left the schedule without a result"));
        self.slots.into_iter().map(result).collect()
    }

    fn fail_all(&mut self, errors: Vec<(usize, sqlx::Error)>) {
        // Last first, so that each gets its own error instead of `PredecessorFailed`.
        for (index, error) in errors.into_iter().rev() {
            self.fail(index, Failed::Library(error));
        }
    }

    /// Fails a message and the later ones of its entity. If those ran, its redelivery would be stale.
    fn fail(&mut self, index: usize, error: Failed<E>) {
        self.record(index, Err(error));
        let mut last = index;
        while let Some((successor, consumer)) = self.schedule.pending_successor(last) {
            self.record(successor, Err(Failed::Library(Error::PredecessorFailed { consumer, index }.into())));
            last = successor;
        }
    }

    fn record(&mut self, index: usize, result: Result<Outcome<T>, Failed<E>>) {
        let span = std::mem::replace(&mut self.message_spans[index], Span::none());
        self.slots[index] = Some(match self.schedule.finish(index) {
            Some(claim) => report_message(&span, &claim, result),
            None => result.map_err(|failed| report_failure(&span, &[], failed)),
        });
    }
}
