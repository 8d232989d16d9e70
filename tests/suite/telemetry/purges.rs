//! The counter of purges.

use std::time::Duration;

use idempotent_runtime::purge_every;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use servers::eventually;
use tokio::task::yield_now;

use crate::suite::harness::{World, advance_clock};

#[tokio::test]
async fn the_counter_is_zero_before_the_first_purge_and_one_after_it() {
    const INTERVAL: Duration = Duration::from_mins(5);
    let world = World::new().await;
    let recorder = DebuggingRecorder::new();
    let _counting = metrics::set_default_local_recorder(&recorder);
    let read_counter = || {
        let mut metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
        metrics.find(|(key, ..)| key.key().name() == "idempotent_purges_total").map(|(.., value)| value)
    };

    // This test's runtime has one thread, so the task has this recorder too.
    tokio::spawn(purge_every(world.pool.clone(), INTERVAL));
    yield_now().await;
    assert_eq!(read_counter(), Some(DebugValue::Counter(0)));

    advance_clock(INTERVAL).await;
    eventually("the purge is counted", async || read_counter() == Some(DebugValue::Counter(1))).await;
}
