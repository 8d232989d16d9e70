//! The counter `idempotent_messages_total`.
//!
//! A `join` call inside a batch is counted on each run, and as `cancelled` if the batch cancels the body around it.

use std::cell::RefCell;
use std::collections::HashSet;

use metrics::{Counter, Label};

use crate::claim::Claim;

const OUTCOMES: [&str; 6] = ["processed", "replayed", "duplicate", "stale", "failed", "cancelled"];

/// The counters of one handler in one recorder.
#[derive(PartialEq, Eq, Hash)]
struct Series {
    /// The recorder's address. An application may install its recorder after the first delivery.
    recorder: usize,
    consumer: &'static str,
    sender: &'static str,
}

thread_local! {
    static REGISTERED: RefCell<HashSet<Series>> = RefCell::default();
}

/// Counts a message. A handler's first message registers all outcomes at zero, because Prometheus misses the first
/// increase of a counter that starts at one.
pub(super) fn count_message(claim: &Claim, outcome: &'static str) {
    let recorder = metrics::with_recorder(|recorder| std::ptr::from_ref(recorder).addr());
    let series = Series { recorder, consumer: claim.consumer, sender: claim.label };
    // A delivery may be dropped while its thread ends, when the set is gone.
    if REGISTERED.try_with(|registered| registered.borrow_mut().insert(series)) == Ok(true) {
        for outcome in OUTCOMES {
            counter(claim, outcome).increment(0);
        }
    }
    // The handle is not cached: an exporter with an idle timeout would stop reporting it.
    counter(claim, outcome).increment(1);
}

fn counter(claim: &Claim, outcome: &'static str) -> Counter {
    let mut labels = vec![Label::new("consumer", claim.consumer), Label::new("outcome", outcome)];
    if !claim.label.is_empty() {
        labels.push(Label::new("sender", claim.label));
    }
    metrics::counter!("idempotent_messages_total", labels)
}
