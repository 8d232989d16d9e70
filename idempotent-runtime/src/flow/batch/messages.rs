//! The messages of a batch and their results.

use std::any::Any;
use std::collections::HashMap;
use std::io;

use tracing::Span;

use super::error::{BatchError, Failed, transient_source};
use crate::claim::Claim;
use crate::classify::disposition::copy_if_reported_once;
use crate::classify::transient::is_transient;
use crate::error::Error;
use crate::flow::call::DeliveryError;
use crate::flow::report::{report_failure, report_message};
use crate::outcome::Outcome;
use crate::pipeline::batch::lock::BatchLock;
use crate::pipeline::join::frame::reported_index;
use crate::pipeline::validation::validate;
use crate::store::rows::PrimaryKey;
use crate::telemetry::{self, Cause};

/// An error or a panic.
pub(super) enum Failure<E> {
    Error(DeliveryError<E>),
    Panic(Box<dyn Any + Send>),
}

impl<E> From<sqlx::Error> for Failure<E> {
    fn from(error: sqlx::Error) -> Self {
        Self::Error(DeliveryError::Library(error))
    }
}

/// Messages that run in one transaction.
#[derive(Default)]
pub(super) struct Group {
    /// Their indexes in the batch.
    pub(super) indexes: Vec<usize>,
    pub(super) claims: Vec<Claim>,
    pub(super) spans: Vec<Span>,
    pub(super) lock: Option<BatchLock>,
}

/// A message that has no result yet.
pub(super) struct Pending<E> {
    pub(super) claim: Claim,
    pub(super) span: Span,
    /// It will not run, and gets this result once the messages before it have theirs. Until then, one of those may fail
    /// and hold it back.
    pub(super) failure: Option<Failure<E>>,
    /// The index of the next message of the same entity, if that has to wait for this one.
    successor: Option<usize>,
}

pub(super) struct Messages<T, E> {
    pub(super) span: Span,
    pub(super) pending: Vec<Option<Pending<E>>>,
    results: Vec<Option<Result<Outcome<T>, E>>>,
    /// Whether a handler has ended its group's transaction. A redelivery may not show that again, so the messages'
    /// results must reach the caller even if the database then fails.
    pub(super) has_ended_early: bool,
    /// A copy of the first dead letter that a redelivery would hide.
    reported_once: Option<sqlx::Error>,
    /// Whether a message has a transient error that did not come from the handler.
    has_transient_error: bool,
    panic: Option<Box<dyn Any + Send>>,
    outage: Option<sqlx::Error>,
}

impl<T, E: From<sqlx::Error>> Messages<T, E> {
    pub(super) fn new(claims: Vec<sqlx::Result<Claim>>, replays: bool) -> Self {
        let first = claims.iter().flatten().next();
        let span = first.map_or_else(Span::none, |first| telemetry::batch_span(first, claims.len()));
        let successors = successors(&claims);
        let has_transient_error = claims.iter().any(|claim| claim.as_ref().is_err_and(|error| is_transient(error)));
        let admit = |(index, claim): (usize, sqlx::Result<Claim>)| match claim {
            Ok(mut claim) => {
                claim.index = reported_index(index);
                let failure = validate(&claim, replays).err().map(Failure::from);
                (
                    Some(Pending {
                        span: telemetry::message_span(&claim),
                        claim,
                        failure,
                        successor: successors[index],
                    }),
                    None,
                )
            }
            Err(error) => (None, Some(Err(report_failure(&Span::none(), &[], DeliveryError::Library(error))))),
        };
        let (pending, results) = span.in_scope(|| claims.into_iter().enumerate().map(admit).unzip());
        Self {
            span,
            pending,
            results,
            has_ended_early: false,
            reported_once: None,
            has_transient_error,
            panic: None,
            outage: None,
        }
    }

    /// Gives a message its result, unless it has one.
    pub(super) fn record(&mut self, index: usize, result: Result<Outcome<T>, DeliveryError<E>>) {
        if let Some(Pending { span, claim, .. }) = self.pending[index].take() {
            if let Err(DeliveryError::Library(error)) = &result {
                self.has_transient_error |= is_transient(error);
                if self.reported_once.is_none() {
                    self.reported_once = Error::find(error).and_then(copy_if_reported_once).map(Into::into);
                }
            }
            self.results[index] = Some(report_message(&span, &claim, result));
        }
    }

    /// Fails a message and the later ones of its entity. If those ran, its redelivery would be stale.
    pub(super) fn fail(&mut self, index: usize, failure: Failure<E>) {
        let mut next = self.pending[index].as_ref().and_then(|message| message.successor);
        match failure {
            Failure::Error(error) => self.record(index, Err(error)),
            Failure::Panic(payload) => {
                if let Some(Pending { span, claim, .. }) = self.pending[index].take() {
                    telemetry::record_failure(&span, &[claim], Cause::Panic);
                }
                self.panic.get_or_insert(payload);
            }
        }
        while let Some(successor) = next
            && let Some(message) = &self.pending[successor]
        {
            next = message.successor;
            let error = Error::PredecessorFailed { consumer: message.claim.consumer, index };
            self.record(successor, Err(DeliveryError::Library(error.into())));
        }
    }

    /// Ends the batch after a database failure: with that error alone, or else by failing each remaining message.
    pub(super) fn abort(&mut self, error: sqlx::Error) {
        if self.has_ended_early {
            for index in 0..self.pending.len() {
                let Some(message) = &mut self.pending[index] else { continue };
                message.failure.get_or_insert_with(|| copy_outage(&error).into());
            }
            return;
        }
        let mut unfinished = Vec::new();
        for Pending { span, claim, .. } in self.pending.drain(..).flatten() {
            span.record("outcome", "failed");
            unfinished.push(claim);
        }
        self.outage = Some(report_failure(&self.span, &unfinished, DeliveryError::Library(error)));
    }

    /// Returns the batch's result once no message is pending, or resumes the first panic.
    pub(super) fn into_result(self) -> Result<Vec<Outcome<T>>, BatchError<T, E>> {
        if let Some(payload) = self.panic {
            std::panic::resume_unwind(payload);
        }
        if let Some(error) = self.outage {
            return Err(BatchError(Failed::Database(error)));
        }
        let result = |slot: Option<_>| slot.unwrap_or_else(|| unreachable!("a message ended without a result"));
        let results: Vec<_> = self.results.into_iter().map(result).collect();
        if results.iter().any(Result::is_err) {
            let transient = self.has_transient_error.then(transient_source);
            return Err(BatchError(Failed::Messages { results, reported_once: self.reported_once, transient }));
        }
        Ok(results.into_iter().flatten().collect())
    }
}

/// Copies the text of an error, which cannot be cloned, and whether it is transient.
fn copy_outage(error: &sqlx::Error) -> sqlx::Error {
    if is_transient(error) {
        io::Error::new(io::ErrorKind::ConnectionAborted, error.to_string()).into()
    } else {
        sqlx::Error::Protocol(error.to_string())
    }
}

/// Links each message to the next of its entity. Consecutive numbers need no link, because they cannot overtake.
fn successors(claims: &[sqlx::Result<Claim>]) -> Vec<Option<usize>> {
    let mut successors = vec![None; claims.len()];
    let mut last_of_entity = HashMap::new();
    for (index, claim) in claims.iter().enumerate() {
        if let Ok(claim @ Claim { consecutive_from: None, .. }) = claim
            && let Some(entity) = PrimaryKey::of_position(claim).filter(|entity| !entity.name.is_empty())
            && let Some(previous) = last_of_entity.insert(entity, index)
        {
            successors[previous] = Some(index);
        }
    }
    successors
}
