//! The state that the steps of a delivery share.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;
use tracing::Span;

use crate::claim::Claim;
use crate::error::Error;
use crate::options::Ties;
use crate::outcome::Outcome;
use crate::store::interface::Scope;
use crate::store::rows::{NewClaim, NewPosition};
use crate::store::token::random_token;
use crate::{catalog, telemetry};

/// One or more messages that are claimed and handled in one transaction.
pub struct Delivery<'a> {
    /// Never empty.
    pub(crate) claims: &'a [Claim],
    pub(super) mode: Mode,
    pub(crate) span: Span,
    /// Whether duplicates need their stored values.
    pub(crate) replays: bool,
    pub(crate) work: Work,
    /// What the stored claims say about the duplicates, by index.
    pub(super) originals: HashMap<usize, Original>,
    /// The state of the transaction after the handler returned. `None` if the handler has not run.
    pub(crate) sentinel: Option<Sentinel>,
    pub(super) scope: Option<Scope>,
    /// The token of the first claim; later claims count up from it.
    pub(super) token: i64,
    pub(super) handler_start: Option<Instant>,
}

/// How the messages reach the handler.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Single,
    /// One call for all new messages.
    Each,
    /// One call for each new message.
    Batch,
}

/// The part of a delivery that the code around the handler reads and writes.
#[derive(Default)]
pub struct Work {
    /// The outcome of each message, provided that the transaction commits.
    pub(crate) outcomes: Vec<Outcome<()>>,
    /// The JSON to store for replay, with the index of its message.
    pub(crate) values: Vec<(usize, String)>,
}

/// What is known about the message that a duplicate repeats.
pub(super) enum Original {
    DifferentFingerprint,
    /// Its handler returned this JSON.
    Returned(String),
}

/// What the request that ends a transaction found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sentinel {
    /// The transaction was healthy.
    Intact,
    /// The transaction had already ended.
    Missing,
    /// The transaction was aborted, or the request failed for another reason.
    Unverified,
}

/// Whether to keep the handler's work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Commit,
    RollBack,
}

impl Verdict {
    pub(crate) fn of<T, E>(handler_result: &Result<T, E>) -> Self {
        if handler_result.is_ok() { Self::Commit } else { Self::RollBack }
    }
}

impl<'a> Delivery<'a> {
    pub(crate) fn new(claims: &'a [Claim], mode: Mode, span: Span) -> Self {
        Self {
            claims,
            mode,
            span,
            replays: false,
            work: Work::default(),
            originals: HashMap::new(),
            sentinel: None,
            scope: None,
            token: random_token(),
            handler_start: None,
        }
    }

    /// Creates the delivery of one message.
    #[must_use]
    pub fn single(claim: &'a Claim) -> Self {
        Self::new(std::slice::from_ref(claim), Mode::Single, telemetry::message_span(claim))
    }

    /// Creates a delivery whose messages succeed or fail together, or returns `None` if there are none.
    pub(crate) fn each(claims: &'a [Claim]) -> Option<Self> {
        Some(Self::new(claims, Mode::Each, telemetry::batch_span(claims.first()?, claims.len())))
    }

    /// Makes duplicates load their stored values.
    #[cfg(feature = "replay")]
    pub(crate) fn with_replay(self) -> Self {
        Self { replays: true, ..self }
    }

    pub(crate) fn validate(&self) -> sqlx::Result<()> {
        self.claims.iter().try_for_each(validate)
    }

    /// Returns the consumer to name in errors.
    pub(super) fn consumer(&self) -> &'static str {
        self.claims[0].consumer
    }

    /// Returns the shortest `wait` that a claim sets.
    pub(super) fn wait(&self) -> Option<Duration> {
        self.claims.iter().filter_map(|claim| claim.wait).min()
    }

    /// Returns the indexes of the messages that the handler runs for.
    pub(crate) fn new_messages(&self) -> impl Iterator<Item = usize> {
        let outcomes = self.work.outcomes.iter().enumerate();
        outcomes.filter(|(_, outcome)| outcome.is_processed()).map(|(index, _)| index)
    }

    pub(super) fn has_new_messages(&self) -> bool {
        self.new_messages().next().is_some()
    }

    pub(super) fn claim_row(&self, index: usize) -> Option<NewClaim<'a>> {
        NewClaim::new(&self.claims[index], self.token.wrapping_add_unsigned(index as u64))
    }

    pub(super) fn position_row(&self, index: usize) -> Option<NewPosition<'a>> {
        NewPosition::new(&self.claims[index], self.token)
    }

    pub(super) fn record_handler_time(&self) {
        // A batch times each of its messages itself.
        if self.mode != Mode::Batch
            && let Some(start) = self.handler_start
        {
            telemetry::record_handler_time(self.consumer(), start.elapsed());
        }
    }
}

/// Rejects a claim that cannot be used, before anything is sent to the database.
pub(crate) fn validate(claim: &Claim) -> sqlx::Result<()> {
    if let Some(error) = claim.validation_error().or_else(|| catalog::collision(claim.consumer)) {
        return Err(error.into());
    }
    // Only a key can tell a tie from a redelivery.
    if claim.ties == Ties::Run && claim.key.is_empty() {
        return Err(Error::MissingKey { consumer: claim.consumer, part: "key".to_owned(), index: claim.index }.into());
    }
    Ok(())
}
