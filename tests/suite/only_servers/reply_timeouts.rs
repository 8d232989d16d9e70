//! No request of a delivery waits forever on a silently dead connection.

use std::time::{Duration, SystemTime};

use idempotent_runtime::{Claim, deliver, deliver_each, is_transient, replay};
use servers::{Cut, Proxy};
use sqlx::pool::PoolOptions;
use tokio::time::{advance, pause, resume, sleep, timeout};

use crate::Db;
use crate::suite::harness::{WEEK, World, claim};

/// Drops the first request that contains `text`, lets a minute pass, and expects the timeout.
async fn assert_times_out<T>(text: &'static str, call: impl AsyncFnOnce(&sqlx::Pool<Db>) -> sqlx::Result<T>) {
    let world = World::new().await;
    world.deliver("old").await.unwrap();
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    proxy.cut(Cut::Silent(text));
    let skip_a_minute = async {
        while proxy.is_waiting() {
            sleep(Duration::from_millis(5)).await;
        }
        pause();
        advance(Duration::from_mins(1)).await;
        resume();
    };
    let both = async { tokio::join!(call(&pool), skip_a_minute) };
    let (result, ()) = timeout(Duration::from_secs(80), both).await.expect(text);
    let error = result.err().expect(text);
    assert!(
        is_transient(&error) && format!("{error:?}").contains("did not reply within a minute"),
        "{text}: {error:?}"
    );
}

#[tokio::test]
async fn claiming_a_batch_times_out() {
    for text in ["idempotent_claim", "INTO processed_messages ", "processed_messages_positions", "DELETE"] {
        let message = |key| (claim(key).sequence("entity", 1).retention(WEEK).occurred_at(SystemTime::now()), ());
        let messages = vec![message("new"), message("stale")];
        assert_times_out(text, async |pool| deliver_each(pool, messages, async |_, _| Ok(())).await).await;
    }
}

/// Without a key, no claim is inserted that could return the time.
#[tokio::test]
async fn reading_the_clock_times_out() {
    let clock = if <Db as sqlx::Database>::NAME == "MySQL" { "TIMESTAMPDIFF" } else { "extract(epoch" };
    let claim = Claim::in_sequence("tests", "entity", 1).unwrap().occurred_at(SystemTime::now());
    assert_times_out(clock, async |pool| deliver(pool, &claim, async |_| Ok(())).await).await;
}

#[tokio::test]
async fn storing_and_loading_a_value_time_out() {
    for (key, text) in [("new", "the answer"), ("old", "fingerprint, value")] {
        assert_times_out(text, async |pool| replay(pool, &claim(key), async |_| Ok("the answer".to_owned())).await)
            .await;
    }
}
