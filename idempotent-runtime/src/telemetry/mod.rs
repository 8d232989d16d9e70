//! Spans, log events and metrics.

#[cfg(feature = "metrics")]
mod counters;

use std::time::Duration;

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
    span(first.consumer, None, Some(count))
}

/// The dotted fields use OpenTelemetry's names. There is no `messaging.system`, because only the caller knows the broker.
fn span(consumer: &str, message: Option<&Claim>, count: Option<usize>) -> Span {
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

/// Logs a failed delivery and counts its messages.
///
/// `error` is `None` if the handler failed, because a handler's error type need not implement `Display`.
pub(crate) fn record_failure(span: &Span, claims: &[Claim], error: Option<&sqlx::Error>) {
    span.record("outcome", "failed");
    span.record("otel.status_code", "ERROR");
    span.record("error.type", if error.is_some() { "delivery" } else { "handler" });

    span.in_scope(|| log_failure(claims, error));
    #[cfg(feature = "metrics")]
    for claim in claims {
        counters::count_message(claim, "failed");
    }
}

fn log_failure(claims: &[Claim], error: Option<&sqlx::Error>) {
    if let Some(Error::PredecessorFailed { index, .. }) = error.and_then(|error| Error::find(error)) {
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
        outcome = "failed",
        error = error.map_or_else(|| "the handler returned an error".to_owned(), describe),
        "delivery failed"
    );
}

/// Logs why a consumer's batches use more transactions than they could.
pub(crate) fn log_less_sharing(consumer: &str, reason: &str, remedy: &str, error: Option<&str>) {
    tracing::info!(target: TARGET, consumer, reason, remedy, error, "batches share less");
}

/// Formats an error, without the prefix that sqlx puts before the library's own errors.
fn describe(error: &sqlx::Error) -> String {
    Error::find(error).map_or_else(|| error.to_string(), Error::to_string)
}

/// Records how long one run of a handler took.
#[cfg_attr(not(feature = "metrics"), expect(unused_variables, reason = "only metrics use the arguments"))]
pub(crate) fn record_handler_time(consumer: &'static str, time: Duration) {
    #[cfg(feature = "metrics")]
    metrics::histogram!("idempotent_handler_seconds", "consumer" => consumer).record(time);
}
