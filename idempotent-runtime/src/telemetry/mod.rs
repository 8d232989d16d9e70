//! Spans, log events and metrics.

#[cfg(feature = "metrics")]
mod counters;

use std::thread;
use std::time::Duration;

use tokio::time::Instant;
use tracing::Span;
use tracing::field::Empty;

use crate::claim::Claim;
use crate::error::Error;

/// Applications name this target in their log filters, so it must not change.
const TARGET: &str = "idempotent_runtime::observe";

/// Creates the span of one message.
pub(crate) fn message_span(claim: &Claim) -> Span {
    span(claim.consumer, Some(claim), None)
}

/// Creates the span of a call that delivers `count` messages.
pub(crate) fn batch_span(first: &Claim, count: usize) -> Span {
    // OpenTelemetry has no unsigned integers, so it would get a `usize` as a string.
    span(first.consumer, None, i64::try_from(count).ok())
}

/// The dotted fields use OpenTelemetry's names. There is no `messaging.system`, because only the caller knows the broker.
fn span(consumer: &str, message: Option<&Claim>, count: Option<i64>) -> Span {
    let key = message.map(|claim| claim.key.as_str()).filter(|key| !key.is_empty());
    let position = message.and_then(|claim| claim.position.as_ref());
    tracing::info_span!(
        target: TARGET,
        "idempotent.process",
        consumer,
        sender = message.map(|claim| claim.sender.as_str()),
        key,
        entity = position.map(|position| position.entity.as_str()),
        number = position.map(|position| position.number),
        outcome = Empty,
        otel.kind = "consumer",
        otel.status_code = Empty,
        "error.type" = Empty,
        messaging.operation.name = "process",
        "messaging.operation.type" = "process",
        messaging.message.id = key,
        messaging.batch.message_count = count,
    )
}

/// Counts a message that can be acknowledged, and logs it if it was skipped.
pub(crate) fn record_outcome(span: &Span, claim: &Claim, outcome: &'static str) {
    if outcome != "processed" {
        let _entered = span.enter();
        let Claim { consumer, sender, key, position, .. } = claim;
        let entity = position.as_ref().map(|position| position.entity.as_str());
        let number = position.as_ref().map(|position| position.number);
        tracing::info!(target: TARGET, consumer, sender, key, entity, number, outcome, "message skipped");
    }
    #[cfg(feature = "metrics")]
    counters::count_message(claim, outcome);
}

/// Why a delivery has no outcome.
#[derive(Clone, Copy)]
pub(crate) enum Cause<'a> {
    Library(&'a sqlx::Error),
    /// The handler's error is not shown, because its type need not implement `Display`.
    Handler,
    Panic,
    Cancelled,
}

/// Logs a delivery that failed or was cancelled, and counts its messages.
pub(crate) fn record_failure(span: &Span, claims: &[Claim], cause: Cause<'_>) {
    let (outcome, error_type, error) = match cause {
        Cause::Library(error) => ("failed", "delivery", &*describe(error)),
        Cause::Handler => ("failed", "handler", "the handler returned an error"),
        Cause::Panic => ("failed", "handler", "the handler panicked"),
        Cause::Cancelled => (
            "cancelled",
            "cancelled",
            "the call was dropped after the handler had begun; if that keeps happening, read \"Deliveries time out\" in \
             `idempotent_runtime::guide::runbook`",
        ),
    };
    let _entered = span.enter();
    span.record("outcome", outcome);
    span.record("otel.status_code", "ERROR");
    span.record("error.type", error_type);
    #[cfg(feature = "metrics")]
    for claim in claims {
        counters::count_message(claim, outcome);
    }

    if let Cause::Library(error) = cause
        && let Some(Error::PredecessorFailed { index, .. }) = Error::find(error)
    {
        // The message that failed has its own warning.
        tracing::debug!(target: TARGET, failed_index = index, "message held back");
        return;
    }
    let message = if let [claim] = claims { Some(claim) } else { None };
    let position = message.and_then(|claim| claim.position.as_ref());
    tracing::warn!(
        target: TARGET,
        consumer = claims.first().map(|claim| claim.consumer),
        sender = message.map(|claim| claim.sender.as_str()),
        key = message.map(|claim| claim.key.as_str()),
        entity = position.map(|position| position.entity.as_str()),
        number = position.map(|position| position.number),
        outcome,
        error,
        "delivery {outcome}"
    );
}

/// Messages whose handler has begun. Dropping it records that their call will never return.
pub(crate) struct InFlight<'a> {
    span: Span,
    claims: &'a [Claim],
    pub(crate) start: Instant,
}

impl<'a> InFlight<'a> {
    pub(crate) fn new(span: &Span, claims: &'a [Claim]) -> Self {
        Self { span: span.clone(), claims, start: Instant::now() }
    }

    /// Leaves the messages to be reported with their result.
    pub(crate) fn finish(mut self) {
        self.claims = &[];
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if !self.claims.is_empty() {
            record_failure(&self.span, self.claims, if thread::panicking() { Cause::Panic } else { Cause::Cancelled });
        }
    }
}

/// Logs why a consumer's batches use more transactions than they could.
pub(crate) fn log_less_sharing(consumer: &str, reason: &str, remedy: &str, error: Option<&str>) {
    tracing::info!(target: TARGET, consumer, reason, remedy, error, "batches share less");
}

/// Formats an error, without the prefix that sqlx puts before the library's own errors.
fn describe(error: &sqlx::Error) -> String {
    Error::find(error).and(error.as_database_error()).map_or_else(|| error.to_string(), ToString::to_string)
}

/// Records how long one run of a handler took, if it returned. A batch also records a run that panics, or that it cancels.
#[cfg_attr(not(feature = "metrics"), expect(unused_variables, reason = "only metrics use the arguments"))]
pub(crate) fn record_handler_time(consumer: &'static str, time: Duration) {
    #[cfg(feature = "metrics")]
    metrics::histogram!("idempotent_handler_seconds", "consumer" => consumer).record(time);
}
