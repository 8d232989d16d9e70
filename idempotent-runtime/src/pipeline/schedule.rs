//! Splits a batch into groups, each of which runs in one transaction.
//!
//! Groups run in input order. A failed group halves the size limit, and a committed group raises the limit to twice its
//! own size. Only committed work can raise it, so the total work stays linear however many messages fail.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use sqlx::error::ErrorKind;

use super::delivery::{Delivery, Sentinel};
use crate::claim::Claim;
use crate::error::Error;
use crate::store::interface::Store;
use crate::store::rows::PrimaryKey;

/// The messages of a batch that have no result yet.
pub(crate) struct Schedule {
    messages: Vec<Message>,
    /// Indexes in ascending order. Finished messages are dropped when they reach the front.
    pending: VecDeque<usize>,
    size_limit: usize,
    max_group: usize,
    /// Whether a group has used up the `wait`. Later groups do not wait again.
    has_waited: bool,
}

struct Message {
    /// `None` once the message has a result.
    claim: Option<Claim>,
    /// The index of the next message of the same entity.
    successor: Option<usize>,
    runs_alone: bool,
}

/// Messages that share a transaction.
#[derive(Default)]
pub(crate) struct Group {
    /// Their indexes in the batch.
    pub(crate) indexes: Vec<usize>,
    pub(crate) claims: Vec<Claim>,
}

/// Where the transaction of a group stopped.
#[derive(Clone, Copy)]
pub(crate) enum Cause<'e> {
    /// Claiming or committing failed.
    Library(&'e sqlx::Error),
    /// The handler returned an error for this message.
    Handler(usize),
    /// The transaction had ended when the handler returned `Ok` for this message.
    Ended(usize),
}

/// What to do with the error of a failed group.
pub(crate) enum Blame {
    /// It is the result of this message.
    Message(usize),
    /// Discard it. Smaller groups will find the cause.
    Undecided,
    /// A handler committed early, so every new message has a claim, with or without its effect.
    CommittedEarly,
    /// A handler rolled back unnoticed, so the handlers after it may have autocommitted their effects.
    Interrupted,
    /// It ends the whole batch.
    Database,
}

impl Schedule {
    /// Schedules a batch. `None` stands for a message whose claim could not be built.
    pub(crate) fn new(claims: Vec<Option<Claim>>, max_group: usize) -> Self {
        let mut successors = vec![None; claims.len()];
        let mut last_of_entity = HashMap::new();
        for (index, claim) in claims.iter().enumerate() {
            if let Some(entity) = claim.as_ref().and_then(PrimaryKey::of_position)
                && let Some(previous) = last_of_entity.insert(entity, index)
            {
                successors[previous] = Some(index);
            }
        }
        let pending = (0..claims.len()).collect();
        let messages = claims.into_iter().zip(successors).map(|(claim, successor)| Message {
            claim,
            successor,
            runs_alone: false,
        });
        Self { messages: messages.collect(), pending, size_limit: max_group, max_group, has_waited: false }
    }

    /// Takes the next messages to run, or returns `None` if every message has a result.
    pub(crate) fn next_group(&mut self) -> Option<Group> {
        let mut group = Group::default();
        while group.indexes.len() < self.size_limit
            && let Some(index) = self.pending.pop_front()
        {
            let message = &self.messages[index];
            let Some(claim) = &message.claim else { continue };
            if message.runs_alone && !group.indexes.is_empty() {
                self.pending.push_front(index);
                break;
            }
            group.indexes.push(index);
            group.claims.push(if self.has_waited { claim.clone().wait(Duration::ZERO) } else { claim.clone() });
            if message.runs_alone {
                break;
            }
        }
        (!group.indexes.is_empty()).then_some(group)
    }

    pub(crate) fn group_succeeded(&mut self, group: &Group) {
        self.size_limit = (2 * group.indexes.len()).clamp(self.size_limit, self.max_group);
    }

    /// Schedules the messages of a failed group again, and decides who gets the error.
    ///
    /// `runs` is the number of messages that the handler was called for.
    pub(crate) fn group_failed<DB: Store>(
        &mut self,
        group: &Group,
        delivery: &Delivery<'_>,
        cause: Cause<'_>,
        runs: usize,
    ) -> Blame {
        for index in group.indexes.iter().rev() {
            self.pending.push_front(*index);
        }
        if group.indexes.len() > 1 {
            self.size_limit = group.indexes.len().div_ceil(2);
        }

        if let Cause::Library(error) = cause {
            match Error::find(error) {
                Some(Error::Expired { index: Some(index), .. } | Error::FutureTimestamp { index: Some(index), .. }) => {
                    return Blame::Message(*index);
                }
                Some(Error::TransactionLost { claim_kept: true, .. }) => return Blame::CommittedEarly,
                Some(Error::CommitUnknown { .. }) => return Blame::Database,
                Some(Error::InProgress { .. }) => self.has_waited = true,
                _ if runs == 0 && !is_constraint_violation(error) => return Blame::Database,
                _ => {}
            }
        }
        if let [only] = group.indexes[..] {
            return Blame::Message(only);
        }

        // An embedded database is checked between messages, so there the end of a transaction is noticed in time.
        let ended_unnoticed =
            delivery.sentinel == Some(Sentinel::Missing) && !DB::IS_EMBEDDED && !matches!(cause, Cause::Ended(_));
        if ended_unnoticed && DB::AUTOCOMMITS_AFTER_END && runs > 1 {
            return Blame::Interrupted;
        }
        match cause {
            Cause::Handler(index) if delivery.sentinel == Some(Sentinel::Intact) => Blame::Message(index),
            // The message may be the victim of a deadlock, or of an error that an earlier handler ignored.
            Cause::Handler(index) | Cause::Ended(index) => {
                self.messages[index].runs_alone = true;
                Blame::Undecided
            }
            Cause::Library(_) => Blame::Undecided,
        }
    }

    /// Takes a message off the schedule, and returns its claim.
    pub(crate) fn finish(&mut self, index: usize) -> Option<Claim> {
        self.messages[index].claim.take()
    }

    /// Returns the index and the consumer of the next message of the same entity, unless it has a result.
    pub(crate) fn pending_successor(&self, index: usize) -> Option<(usize, &'static str)> {
        let successor = self.messages[index].successor?;
        Some((successor, self.messages[successor].claim.as_ref()?.consumer))
    }
}

/// Returns whether a table rejected a particular row, as a foreign key or a missing partition for one sender does.
fn is_constraint_violation(error: &sqlx::Error) -> bool {
    error.as_database_error().is_some_and(|error| error.kind() != ErrorKind::Other)
}
