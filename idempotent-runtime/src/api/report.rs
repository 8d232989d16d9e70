//! Turns the result of the main flow into the caller's result, and records it in logs and metrics.

use tracing::Span;

use super::process::Failed;
use crate::claim::Claim;
use crate::outcome::{Batch, Outcome};
use crate::pipeline::delivery::Delivery;
use crate::pipeline::duplicates::{Decode, skipped_outcome};
use crate::telemetry;

/// Reports the delivery of a single message.
pub(super) fn report_single<T, E: From<sqlx::Error>>(
    span: &Span,
    delivery: &Delivery<'_>,
    output: Result<Option<T>, Failed<E>>,
    decode: Option<Decode<T>>,
) -> Result<Outcome<T>, E> {
    let result = match output {
        Ok(Some(value)) => Ok(Outcome::Processed(value)),
        Ok(None) => skipped_outcome(delivery, 0, decode).map_err(Failed::Library),
        Err(failed) => Err(failed),
    };
    report_message(span, &delivery.claims[0], result)
}

/// Reports a single message whose handler ran. It is `Processed` only if the commit, `finished`, also succeeded.
pub(super) fn report_finished<T, E: From<sqlx::Error>>(
    span: &Span,
    claim: &Claim,
    finished: sqlx::Result<()>,
    result: Result<T, E>,
) -> Result<Outcome<T>, E> {
    let result = match finished {
        Ok(()) => result.map(Outcome::Processed).map_err(Failed::Handler),
        Err(error) => Err(Failed::Library(error)),
    };
    report_message(span, claim, result)
}

/// Reports the result of one message.
pub(super) fn report_message<T, E: From<sqlx::Error>>(
    span: &Span,
    claim: &Claim,
    result: Result<Outcome<T>, Failed<E>>,
) -> Result<Outcome<T>, E> {
    let outcome = result.map_err(|failed| report_failure(span, std::slice::from_ref(claim), failed))?;
    span.record("outcome", outcome.as_str());
    telemetry::record_outcome(span, claim, outcome.as_str());
    Ok(outcome)
}

/// Reports a delivery whose messages succeed or fail together.
pub(super) fn report_each<T, E: From<sqlx::Error>>(
    span: &Span,
    delivery: Delivery<'_>,
    output: Result<Option<T>, Failed<E>>,
) -> Result<Batch<T>, E> {
    let output = output.map_err(|failed| report_failure(span, delivery.claims, failed))?;
    let outcomes = delivery.work.outcomes;
    span.record("outcome", if output.is_some() { "processed" } else { outcomes[0].as_str() });
    for (claim, outcome) in delivery.claims.iter().zip(&outcomes) {
        telemetry::record_outcome(span, claim, outcome.as_str());
    }
    Ok(Batch { output, outcomes })
}

pub(super) fn report_failure<E: From<sqlx::Error>>(span: &Span, claims: &[Claim], failed: Failed<E>) -> E {
    match failed {
        Failed::Library(error) => {
            telemetry::record_failure(span, claims, Some(&error));
            error.into()
        }
        Failed::Handler(error) => {
            telemetry::record_failure(span, claims, None);
            error
        }
    }
}
