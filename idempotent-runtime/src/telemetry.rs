//! Logs and metrics.

use std::time::Duration;

use crate::claim::Claim;
use crate::outcome::{Batch, Outcome};

/// Logs and counts what a delivery led to.
pub(crate) fn delivered<T, E>(claim: &Claim, result: Result<Outcome<T>, E>) -> Result<Outcome<T>, E> {
    count(claim, result.as_ref().map_or("failed", Outcome::as_str));
    result
}

/// The same for each item of a batch.
///
/// # Errors
///
/// Those of the delivery.
pub fn delivered_each<T, E>(claims: &[Claim], result: Result<Batch<T>, E>) -> Result<Batch<T>, E> {
    for (index, claim) in claims.iter().enumerate() {
        count(claim, result.as_ref().map_or("failed", |batch| batch.outcomes[index].as_str()));
    }
    result
}

fn count(claim: &Claim, outcome: &'static str) {
    let (Claim { consumer, sender, key, .. }, position) = (claim, claim.position.as_ref());
    // What was processed shows in the application's own logs, and an error goes to the caller.
    if !matches!(outcome, "processed" | "failed") {
        let (entity, number) = (position.map(|position| &*position.entity), position.map(|position| position.number));
        tracing::info!(consumer, sender, key, entity, number, outcome, "message skipped");
    }
    #[cfg(feature = "metrics")]
    {
        // All of them begin at zero: Prometheus does not see the first rise of a counter that begins with one.
        for each in ["processed", "replayed", "duplicate", "stale", "failed"] {
            let mut labels = vec![("consumer", *consumer), ("outcome", each)];
            labels.extend((!claim.label.is_empty()).then_some(("sender", claim.label)));
            metrics::counter!("idempotent_messages_total", &labels).increment(u64::from(each == outcome));
        }
    }
}

/// Measures how long a handler ran.
#[cfg_attr(not(feature = "metrics"), expect(unused_variables, reason = "nobody measures"))]
pub(crate) fn handled(consumer: &'static str, time: Duration) {
    #[cfg(feature = "metrics")]
    metrics::histogram!("idempotent_handler_seconds", "consumer" => consumer).record(time);
}
