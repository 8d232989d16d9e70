//! Reads the library's counter of messages.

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
