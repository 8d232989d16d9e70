//! The state machine of a batch: forms each group, and decides what follows it.

use std::time::Duration;

use sqlx::Pool;

use super::messages::{Failure, Group, Messages};
use crate::claim::Claim;
use crate::database::Database;
use crate::error::{Error, LossCause};
use crate::flow::call::{Codec, DeliveryError};
use crate::flow::report::skipped_outcome;
use crate::outcome::Outcome;
use crate::pipeline::batch::contention::{Contention, Sharing};
use crate::pipeline::batch::group_run::{GroupEnding, GroupRun};
use crate::pipeline::batch::lock::BatchLock;
use crate::pipeline::batch::plan::Plan;
use crate::pipeline::batch::reasons;
use crate::pipeline::delivery::{Decision, Delivery};

/// How often messages are repeated. InnoDB resolves a deadlock against the smaller transaction, so a message that runs
/// alone loses to every other worker's batch.
const MAX_REPEATS: u32 = 5;

/// The error of the transaction around a pass, or that of the pass itself.
type GroupError<E> = DeliveryError<Option<Failure<E>>>;

pub(super) struct Progress<'p, DB: Database, T, E> {
    pool: &'p Pool<DB>,
    pub(super) messages: Messages<T, E>,
    /// Every message before this index has its result.
    next: usize,
    plan: Plan,
    /// The last group that had to be repeated, and how often.
    repeated: Vec<usize>,
    repeats: u32,
    /// A message whose failure is withdrawn if the messages before it fail, since they may have caused it.
    provisional: Option<usize>,
    /// The error with which the database refused the last group. If a message then succeeds alone, it refuses only to share.
    refusal: Option<String>,
    /// Whether a group has used up the `wait`. Later groups do not wait again.
    has_waited: bool,
}

impl<'p, DB: Database, T, E: From<sqlx::Error>> Progress<'p, DB, T, E> {
    pub(super) fn new(pool: &'p Pool<DB>, claims: Vec<sqlx::Result<Claim>>, replays: bool) -> Self {
        Self {
            pool,
            messages: Messages::new(claims, replays),
            next: 0,
            plan: Plan::default(),
            repeated: Vec::new(),
            repeats: 0,
            provisional: None,
            refusal: None,
            has_waited: false,
        }
    }

    /// Returns the next messages to run, or `None` if every message has a result.
    pub(super) fn next_group(&mut self) -> Option<(Group, GroupRun)> {
        let (consumer, isolation) = loop {
            if let Some(message) = self.messages.pending.get_mut(self.next)? {
                let Some(failure) = message.failure.take() else {
                    break (message.claim.consumer, message.claim.isolation);
                };
                self.messages.fail(self.next, failure);
            }
            self.next += 1;
        };

        let contention = Contention::of(self.pool, consumer);
        let size = contention.group_size().min(DB::MAX_GROUP);
        let end = self.plan.group_end(self.next).min(self.next + size).min(self.messages.pending.len());
        let mut group = Group::default();
        for index in self.next..end {
            let Some(message) = &self.messages.pending[index] else { continue };
            if message.failure.is_some() || message.claim.isolation != isolation {
                break;
            }
            let claim = message.claim.clone();
            group.indexes.push(index);
            group.claims.push(if self.has_waited { claim.wait(Duration::ZERO) } else { claim });
            group.spans.push(message.span.clone());
        }
        if group.indexes != self.repeated {
            self.repeats = 0;
        }
        let run = GroupRun::new(group.indexes.len(), contention);
        group.lock = BatchLock::for_group(run.sharing, run.messages, self.repeats);
        Some((group, run))
    }

    /// Records a group that committed or had nothing new. `values` holds what the handler returned, in order.
    pub(super) fn group_succeeded(
        &mut self,
        group: &Group,
        run: &GroupRun,
        delivery: &Delivery<'_>,
        values: Vec<T>,
        codec: Option<&Codec<T>>,
    ) {
        if let Some(error) = self.refusal.take() {
            run.stop_sharing(reasons::REFUSED, Some(&error));
        }
        self.plan.record_success(group.indexes.len());
        for (offset, value) in delivery.new_messages().zip(values) {
            self.messages.record(group.indexes[offset], Ok(Outcome::Processed(value)));
        }
        for (offset, &index) in group.indexes.iter().enumerate() {
            if delivery.work.decisions[offset] != Decision::Run {
                self.messages.record(index, skipped_outcome(delivery, offset, codec).map_err(DeliveryError::Library));
            }
        }
    }

    /// Decides what follows a failed group.
    ///
    /// The error is discarded and the messages run again, unless a message ran alone or may have committed something.
    pub(super) fn group_failed(
        &mut self,
        group: &Group,
        run: &GroupRun,
        delivery: &Delivery<'_>,
        error: GroupError<E>,
    ) {
        let step_error = error.as_library_error();
        let ending = run.ending::<DB>(delivery, step_error);
        let library_error = step_error.and_then(|error| Error::find(error));
        self.has_waited |= matches!(library_error, Some(Error::InProgress { .. }));
        self.messages.has_ended_early |= matches!(ending, GroupEnding::EndedEarly { .. } | GroupEnding::CommittedEarly);

        if let Some(index) = self.provisional.take()
            && let Some(message) = &mut self.messages.pending[index]
        {
            message.failure = None;
        }
        let is_alone = run.sharing == Sharing::Alone;
        let is_outlived = matches!(library_error, Some(Error::TransactionLost { cause: LossCause::Outlived, .. }));
        match ending {
            GroupEnding::Outage => self.abort(error),
            GroupEnding::Refused if is_alone => self.abort(error),
            GroupEnding::Refused => {
                // Any other error comes from the connection, and says nothing about sharing.
                self.refusal = step_error.and_then(server_reply);
                self.plan.split(&group.indexes, Some(0));
            }
            GroupEnding::Conflict if self.repeats < MAX_REPEATS => self.repeat(group, run),
            GroupEnding::PossibleDeadlock if self.repeats == 0 => self.repeat(group, run),
            GroupEnding::RolledBack | GroupEnding::Conflict if !is_alone => {
                self.plan.split(&group.indexes, run.suspect(delivery));
            }
            // At once, because `PredecessorFailed` in its place would ask for a redelivery.
            GroupEnding::EndedEarly { exposed: 1 } if is_outlived => {
                let last = &run.started[run.started.len() - 1..];
                self.fail_now(group, last, |consumer| LossCause::Outlived.error(consumer).into());
            }
            GroupEnding::RolledBack
            | GroupEnding::Conflict
            | GroupEnding::PossibleDeadlock
            | GroupEnding::EndedEarly { exposed: 1 } => {
                self.fail_last(group, run, error);
            }
            GroupEnding::SpareLevelLost => self.provisional = Some(self.fail_last(group, run, error)),
            GroupEnding::EndedEarly { exposed } => {
                let exposed = &run.started[run.started.len() - exposed..];
                self.fail_now(group, exposed, |consumer| Error::BatchInterrupted { consumer }.into());
            }
            GroupEnding::CommittedEarly => {
                let claimed: Vec<_> = delivery.new_messages().collect();
                self.fail_now(group, &claimed, |consumer| Error::committed_early(consumer).into());
            }
        }
    }

    fn abort(&mut self, error: GroupError<E>) {
        let DeliveryError::Library(error) = error else { unreachable!("only the library's own error shows an outage") };
        self.messages.abort(error);
    }

    /// Runs the group again, under the restriction that it caused.
    fn repeat(&mut self, group: &Group, run: &GroupRun) {
        self.repeated.clone_from(&group.indexes);
        self.repeats += 1;
        if run.sharing == Sharing::Alone {
            // If it joined a group again, its count would start over.
            self.plan.split(&group.indexes, Some(0));
        } else {
            run.restrict_sharing(self.repeats);
        }
    }

    /// Gives the error to the last message that ran, and returns its index. The messages before it run again.
    fn fail_last(&mut self, group: &Group, run: &GroupRun, error: GroupError<E>) -> usize {
        let offset = run.started.last().copied().unwrap_or(0);
        let (index, consumer) = (group.indexes[offset], group.claims[offset].consumer);
        self.plan.split(&group.indexes, Some(offset));
        if let Some(message) = &mut self.messages.pending[index] {
            message.failure = Some(match error {
                DeliveryError::Library(error) => error.into(),
                DeliveryError::Handler(Some(failure)) => failure,
                // The handler has no error of its own, although its work is gone.
                DeliveryError::Handler(None) => sqlx::Error::from(LossCause::Other.error(consumer)).into(),
            });
        }
        index
    }

    fn fail_now(&mut self, group: &Group, offsets: &[usize], error: fn(&'static str) -> sqlx::Error) {
        self.plan.record_failure();
        // Last first, so that each gets its own error instead of `PredecessorFailed`.
        for &offset in offsets.iter().rev() {
            self.messages.fail(group.indexes[offset], error(group.claims[offset].consumer).into());
        }
    }
}

/// Returns the text of the error that the server replied with, if it did.
fn server_reply(error: &sqlx::Error) -> Option<String> {
    match Error::find(error) {
        Some(Error::CommitUnknown { source, .. }) => server_reply(source),
        Some(_) => None,
        None => error.as_database_error().map(ToString::to_string),
    }
}

#[cfg(all(test, feature = "sqlite"))]
mod tests {
    //! The size of a group on SQLite, where delivering a full one would take seconds.

    use sqlx::SqlitePool;

    use super::{Claim, Progress};

    #[tokio::test]
    async fn a_group_on_sqlite_has_at_most_a_hundred_thousand_messages() {
        let pool = SqlitePool::connect_lazy("sqlite::memory:").unwrap();
        let claims = vec![Claim::new("tests", "m").unwrap(); 100_001];
        let mut progress = Progress::<_, (), sqlx::Error>::new(&pool, claims.into_iter().map(Ok).collect(), false);
        let (group, _) = progress.next_group().unwrap();
        assert_eq!(group.claims.len(), 100_000);
    }
}
