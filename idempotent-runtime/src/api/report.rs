//! Turns the result of the main flow into the caller's result, and records it in logs and metrics.

use tracing::Span;

use crate::claim::Claim;
use crate::outcome::{Batch, Outcome};
use crate::pipeline::delivery::Delivery;
use crate::pipeline::duplicates::{Decode, skipped_outcome};
use crate::telemetry;

/// A delivery that has ended.
pub struct Finished<'a, T, E> {
    pub(super) delivery: Delivery<'a>,
    /// The handler's value, or `None` if no message was new.
    pub(super) output: Result<Option<T>, Failed<E>>,
}

/// The error of a delivery, by its origin.
pub(super) enum Failed<E> {
    Library(sqlx::Error),
    Handler(E),
}

/// Returns the handler's result, unless ending its transaction failed.
pub(super) fn output_of<T, E>(result: Result<T, E>, ended: sqlx::Result<()>) -> Result<Option<T>, Failed<E>> {
    ended.map_err(Failed::Library)?;
    result.map(Some).map_err(Failed::Handler)
}

/// Reports the delivery of a single message.
///
/// # Errors
///
/// See [`deliver`](crate::deliver).
pub fn report_single<T, E: From<sqlx::Error>>(finished: Finished<'_, T, E>) -> Result<Outcome<T>, E> {
    report_replayed(finished, None)
}

/// Reports the delivery of a single message. With `decode`, a duplicate gets the stored value.
pub(super) fn report_replayed<T, E: From<sqlx::Error>>(
    Finished { delivery, output }: Finished<'_, T, E>,
    decode: Option<Decode<T>>,
) -> Result<Outcome<T>, E> {
    let result = match output {
        Ok(Some(value)) => Ok(Outcome::Processed(value)),
        Ok(None) => skipped_outcome(&delivery, 0, decode).map_err(Failed::Library),
        Err(failed) => Err(failed),
    };
    report_message(&delivery.span, &delivery.claims[0], result)
}

/// Reports a delivery whose messages succeed or fail together.
pub(super) fn report_each<T, E: From<sqlx::Error>>(finished: Finished<'_, T, E>) -> Result<Batch<T>, E> {
    let Delivery { span, claims, work, .. } = finished.delivery;
    let output = finished.output.map_err(|failed| report_failure(&span, claims, failed))?;
    span.record("outcome", if output.is_some() { "processed" } else { work.outcomes[0].as_str() });
    for (claim, outcome) in claims.iter().zip(&work.outcomes) {
        telemetry::record_outcome(&span, claim, outcome.as_str());
    }
    Ok(Batch { output, outcomes: work.outcomes })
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
