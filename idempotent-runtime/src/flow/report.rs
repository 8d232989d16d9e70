//! Turns the result of the main flow into the caller's result, and records it in logs and metrics.

use tracing::Span;

use super::call::{Call, Codec, DeliveryError};
use crate::claim::Claim;
use crate::error::Error;
use crate::error::retry_forms::with_outage_as_io;
use crate::outcome::{Batch, Outcome};
use crate::pipeline::delivery::{Decision, Delivery};
use crate::telemetry::{self, Cause};

/// Reports the delivery of a single message.
///
/// # Errors
///
/// See [`deliver`](crate::deliver).
pub fn report_single<T, E: From<sqlx::Error>>(call: Call<'_, T, E>) -> Result<Outcome<T>, E> {
    let delivery = &call.delivery;
    let result = match call.output {
        Ok(Some(value)) => Ok(Outcome::Processed(value)),
        Ok(None) => skipped_outcome(delivery, 0, call.codec.as_ref()).map_err(DeliveryError::Library),
        Err(error) => Err(error),
    };
    report_message(&delivery.span, &delivery.claims[0], result)
}

/// Reports a delivery whose messages succeed or fail together.
///
/// # Errors
///
/// See [`deliver_each`](crate::deliver_each).
pub fn report_each<T, E: From<sqlx::Error>>(call: Call<'_, T, E>) -> Result<Batch<T>, E> {
    let delivery @ Delivery { span, claims, work, .. } = &call.delivery;
    let output = call.output.map_err(|error| report_failure(span, claims, error))?;
    let mut outcomes = Vec::with_capacity(claims.len());
    for (index, decision) in work.decisions.iter().enumerate() {
        let outcome =
            if *decision == Decision::Run { Outcome::Processed(()) } else { skipped_outcome(delivery, index, None)? };
        telemetry::record_outcome(span, &claims[index], outcome.as_str());
        outcomes.push(outcome);
    }
    span.record("outcome", if output.is_some() { Some("processed") } else { outcomes.first().map(Outcome::as_str) });
    Ok(Batch { output, outcomes })
}

/// Returns the result of a message that the handler did not run for.
pub(super) fn skipped_outcome<T>(
    delivery: &Delivery<'_>,
    index: usize,
    codec: Option<&Codec<T>>,
) -> sqlx::Result<Outcome<T>> {
    let claim = &delivery.claims[index];
    let json = match &delivery.work.decisions[index] {
        Decision::Duplicate { value } => value.as_ref(),
        Decision::Repeats(original) => delivery.work.after_handler.values.get(original),
        Decision::Stale => return Ok(Outcome::Stale),
        Decision::FingerprintMismatch => return Err(Error::FingerprintMismatch { consumer: claim.consumer }.into()),
        Decision::Gap { expected } => return Err(claim.gap_error(*expected)),
        Decision::Run => unreachable!("a new message gets its handler's result"),
    };
    let value = codec.zip(json).and_then(|(codec, json)| (codec.decode)(claim, json));
    Ok(value.map_or(Outcome::Duplicate, Outcome::Replayed))
}

/// Reports the result of one message.
pub(super) fn report_message<T, E: From<sqlx::Error>>(
    span: &Span,
    claim: &Claim,
    result: Result<Outcome<T>, DeliveryError<E>>,
) -> Result<Outcome<T>, E> {
    let outcome = result.map_err(|error| report_failure(span, std::slice::from_ref(claim), error))?;
    span.record("outcome", outcome.as_str());
    telemetry::record_outcome(span, claim, outcome.as_str());
    Ok(outcome)
}

pub(super) fn report_failure<E: From<sqlx::Error>>(span: &Span, claims: &[Claim], error: DeliveryError<E>) -> E {
    telemetry::record_failure(span, claims, error.as_library_error().map_or(Cause::Handler, Cause::Library));
    match error {
        DeliveryError::Library(error) => with_outage_as_io(error).into(),
        DeliveryError::Handler(error) => error,
    }
}
