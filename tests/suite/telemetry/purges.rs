//! The counter of purges.

use std::time::Duration;

use idempotent_runtime::{deliver_each, purge, purge_every};
use metrics_util::debugging::DebuggingRecorder;
use servers::eventually;
use tokio::task::yield_now;

use crate::suite::harness::counters::new_purges;
use crate::suite::harness::{World, advance_clock, claim};

#[tokio::test]
async fn the_counter_is_zero_before_the_first_purge_and_one_after_it() {
    const INTERVAL: Duration = Duration::from_mins(5);
    let world = World::new().await;
    let recorder = DebuggingRecorder::new();
    let _counting = metrics::set_default_local_recorder(&recorder);

    // This test's runtime has one thread, so the task has this recorder too.
    tokio::spawn(purge_every(world.pool.clone(), INTERVAL));
    yield_now().await;
    assert_eq!(new_purges(&recorder), Some(0));

    advance_clock(INTERVAL).await;
    eventually("the purge is counted", async || new_purges(&recorder) == Some(1)).await;
}

#[tokio::test]
async fn purge_counts_once_however_much_it_deletes_and_not_if_it_fails() {
    let world = World::new().await;
    let recorder = DebuggingRecorder::new();
    let _counting = metrics::set_default_local_recorder(&recorder);

    assert_eq!(purge(&world.pool).await.unwrap(), 0);
    assert_eq!(new_purges(&recorder), Some(1));

    let messages = (0..1200).map(|id| (claim(&id.to_string()), ())).collect();
    deliver_each(&world.pool, messages, async |_, _| Ok::<_, sqlx::Error>(())).await.unwrap();
    world.run("UPDATE processed_messages SET expires_at = '2001-01-01'").await;
    assert_eq!(purge(&world.pool).await.unwrap(), 1200);
    assert_eq!(new_purges(&recorder), Some(1));

    world.run("DROP TABLE processed_messages").await;
    purge(&world.pool).await.unwrap_err();
    assert_eq!(new_purges(&recorder), Some(0));
}
