//! Reads the library's counters.

use std::collections::BTreeMap;

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use servers::log;

/// Runs `work`, and returns the counts of its messages by outcome. Counters that stay at zero are left out.
pub(crate) async fn count_outcomes(work: impl Future<Output = ()>) -> Vec<String> {
    let recorder = DebuggingRecorder::new();
    let _counting = metrics::set_default_local_recorder(&recorder);
    log::start();
    Box::pin(work).await;
    let mut counts = BTreeMap::new();
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        if let DebugValue::Counter(count @ 1..) = value {
            let outcome = key.key().labels().find(|label| label.key() == "outcome").unwrap();
            counts.insert(outcome.value().to_owned(), count);
        }
    }
    counts.iter().map(|(outcome, count)| format!("{count} {outcome}")).collect()
}

/// Returns the purges that were counted since the recorder was last read, or `None` if there is no such counter.
pub(crate) fn new_purges(recorder: &DebuggingRecorder) -> Option<u64> {
    recorder.snapshotter().snapshot().into_vec().into_iter().find_map(|(key, _, _, value)| match value {
        DebugValue::Counter(count) if key.key().name() == "idempotent_purges_total" => Some(count),
        _ => None,
    })
}
