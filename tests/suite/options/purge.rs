//! When a purge deletes a claim, how many it deletes at once, and when `purge_every` starts one.

use std::sync::Mutex;
use std::time::Duration;

use futures_util::FutureExt as _;
use idempotent_runtime::{deliver_each, purge, purge_every};
use servers::{FrozenClock, eventually, log};
use sqlx::Database as _;
use sqlx::pool::PoolOptions;
use tokio::task::yield_now;
use tokio::time::{advance, resume};

use crate::Db;
use crate::suite::harness::clock::{expiry, now};
use crate::suite::harness::paths::Path;
use crate::suite::harness::{World, advance_clock, claim};

/// Stores claims that all expired at the start of `year`.
async fn store_expired(world: &World, count: u32, year: u32) {
    let messages = (0..count).map(|id| (claim(&id.to_string()).sender(year), ())).collect();
    deliver_each(&world.pool, messages, async |_, _| Ok::<_, sqlx::Error>(())).await.unwrap();
    world.run(&format!("UPDATE processed_messages SET expires_at = '{year}-01-01' WHERE sender = '{year}'")).await;
}

#[tokio::test]
async fn a_claim_is_not_purged_a_moment_early() {
    let world = World::new().await;
    let mut retention = Duration::from_millis(150);
    // On a busy machine, the claim can expire before the first purge.
    let mut was_spared = false;
    while !was_spared {
        assert_eq!(Path::Single.deliver(&world, &claim("m").retention(retention)).await, "processed");
        let expiry = expiry(&world, "m").await;
        was_spared = purge(&world.pool).await.unwrap() == 0;
        if was_spared {
            eventually("the claim is purged", async || purge(&world.pool).await.unwrap() == 1).await;
        }
        assert!(now(&world).await >= expiry);
        retention *= 2;
    }
}

#[tokio::test]
async fn batches_grow_only_among_claims_with_one_expiry_and_only_on_a_server() {
    /// The number of claims before each batch.
    static LEFT: Mutex<Vec<i64>> = Mutex::new(Vec::new());
    let (older, newer, expected) = match Db::NAME {
        "SQLite" => (150, 10, vec![50, 50, 50, 10]),
        _ => (8_000, 4_600, vec![500, 500, 1_000, 2_000, 4_000, 4_000, 500, 100]),
    };
    let world = World::new().await;
    store_expired(&world, older, 2001).await;
    store_expired(&world, newer, 2002).await;

    let options = PoolOptions::<Db>::new().max_connections(1).before_acquire(|connection, _| {
        Box::pin(async {
            let count = sqlx::query_scalar("SELECT count(*) FROM processed_messages").fetch_one(connection).await?;
            LEFT.lock().unwrap().push(count);
            Ok(true)
        })
    });
    purge(&options.connect(world.database.url()).await.unwrap()).await.unwrap();
    let sizes: Vec<_> = LEFT.lock().unwrap().windows(2).map(|left| left[0] - left[1]).collect();
    assert_eq!(sizes, expected);
}

#[tokio::test]
async fn the_first_purge_starts_after_the_interval_or_a_second() {
    let world = World::new().await;
    for (interval, expected) in [(0, 1_000), (900, 1_000), (1_100, 1_100), (86_400_000, 86_400_000)] {
        let options = PoolOptions::<Db>::new().idle_timeout(None).max_lifetime(None);
        let pool = options.connect(world.database.url()).await.unwrap();
        let _clock = FrozenClock::start();
        let mut purging = Box::pin(purge_every(pool.clone(), Duration::from_millis(interval)));
        // A purge begins by taking the pool's idle connection. Timers round up to a millisecond.
        for (step, idle) in [(0, 1), (expected - 2, 1), (4, 0)] {
            advance(Duration::from_millis(step)).await;
            assert!(purging.as_mut().now_or_never().is_none());
            assert_eq!(pool.num_idle(), idle, "an interval of {interval} ms, after {step} ms more");
        }
        resume();
    }
}

#[tokio::test]
async fn purging_goes_on_after_a_failure_and_after_a_success() {
    const INTERVAL: Duration = Duration::from_mins(5);
    let world = World::new().await;
    let purging = tokio::spawn(purge_every(world.pool.clone(), INTERVAL));
    yield_now().await;
    let next_purge_logs = async |texts: &[&str]| {
        log::start();
        advance_clock(INTERVAL).await;
        eventually("a purge is logged", async || log::has_line(texts) || purging.is_finished()).await;
        assert!(!purging.is_finished());
    };

    world.run("ALTER TABLE processed_messages RENAME TO hidden").await;
    next_purge_logs(&["WARN", "cannot purge"]).await;
    world.run("ALTER TABLE hidden RENAME TO processed_messages").await;
    store_expired(&world, 1, 2001).await;
    next_purge_logs(&["INFO", "purged claims=1"]).await;
    assert_eq!(world.claims().await, 0);
}
