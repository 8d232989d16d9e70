//! G3: `Err`, a panic, a dropped future, `kill -9` and a lost connection leave neither claim nor effect if COMMIT had not been
//! sent, and both or neither if it had. The pool stays healthy.

use std::future::pending;
use std::time::Duration;

use idempotent_runtime::Outcome;
use sqlx::pool::PoolOptions;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::task::JoinSet;

use crate::suite::harness::{World, deliver_to, drop_after, parents_database, random, record};

#[tokio::test]
async fn a_failed_handler_leaves_nothing() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let result = deliver_to(&world.pool, "m", async |tx| {
        record(tx, "m").await?;
        Err(sqlx::Error::RowNotFound)
    });
    assert!(matches!(result.await, Err(sqlx::Error::RowNotFound)));
    assert_nothing_is_left(&world, "m").await;
}

#[tokio::test]
async fn a_panic_leaves_nothing() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let pool = world.pool.clone();
    let delivery = tokio::spawn(async move {
        deliver_to(&pool, "m", async |tx| {
            record(tx, "m").await?;
            panic!("the handler panics");
        })
        .await
    });
    assert!(delivery.await.unwrap_err().is_panic());
    assert_nothing_is_left(&world, "m").await;
}

/// The pool is exhausted: it needs a connection for each delivery that runs inside another.
#[tokio::test]
async fn a_delivery_inside_a_handler_needs_a_connection_of_its_own() {
    let options = PoolOptions::new().max_connections(1).acquire_timeout(Duration::from_secs(5));
    let world = World::with(options).await;
    let result = deliver_to(&world.pool, "m", async |_| world.deliver("inner").await.map(drop)).await;
    assert!(matches!(result, Err(sqlx::Error::PoolTimedOut)), "{result:?}");
    assert_nothing_is_left(&world, "m").await;
}

async fn assert_nothing_is_left(world: &World, key: &str) {
    world.assert_pool_is_healthy(key).await;
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
    assert!(world.deliver(key).await.unwrap().is_processed());
}

#[tokio::test]
async fn a_future_dropped_at_any_await_leaves_all_or_nothing() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let (mut dropped, mut finished) = (0, 0);
    // How many polls a delivery takes differs a little.
    while finished < 20 {
        let key = format!("{dropped} {finished}");
        match drop_after(dropped + finished + 1, world.deliver(&key)).await {
            Some(_) => finished += 1,
            None => dropped += 1,
        }
        world.assert_pool_is_healthy(&key).await;
        world.deliver(&key).await.unwrap();
    }
    assert_eq!(world.number("SELECT count(DISTINCT id) FROM effects").await, world.effects().await);
    assert_eq!(world.effects().await, world.claims().await);
}

/// Of 300 deliveries of 50 messages, some fail, some panic, and some are dropped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_histories_leave_one_effect_each() {
    let mut random = random();
    let world = World::new().await;
    let mut deliveries = JoinSet::new();
    for _ in 0..300 {
        let (pool, key, fate, polls) =
            (world.pool.clone(), random.u8(..50).to_string(), random.u8(..8), random.usize(1..80));
        deliveries.spawn(async move {
            let delivery = deliver_to(&pool, &key, async |tx| {
                record(tx, &key).await?;
                assert_ne!(fate, 0, "the handler panics");
                if fate == 1 { Err(sqlx::Error::RowNotFound) } else { Ok(()) }
            });
            if fate < 5 { drop_after(polls, delivery).await } else { Some(delivery.await) }
        });
    }
    let mut processed = 0;
    while let Some(ended) = deliveries.join_next().await {
        processed += usize::from(matches!(ended, Ok(Some(Ok(Outcome::Processed(()))))));
    }
    assert!(processed <= 50);
    for key in 0..50 {
        assert!(world.deliver(&key.to_string()).await.is_ok());
    }
    assert_eq!(world.number("SELECT count(DISTINCT id) FROM effects").await, 50);
    assert_eq!((world.effects().await, world.claims().await), (50, 50));
    world.assert_pool_is_healthy("the end").await;
}

/// One message is committed and not yet acknowledged, and the handler of the next one runs.
#[tokio::test]
async fn a_killed_process_leaves_all_or_nothing() {
    if let Some(pool) = parents_database().await {
        deliver_to(&pool, "committed", async |tx| record(tx, "committed").await).await.unwrap();
        let running = deliver_to(&pool, "running", async |tx| {
            record(tx, "running").await?;
            println!("\nrunning");
            pending().await
        });
        running.await.unwrap();
    }
    let world = World::new().await;
    let mut process = world.process("suite::atomicity::a_killed_process_leaves_all_or_nothing");
    let mut output = BufReader::new(process.stdout.take().unwrap()).lines();
    while output.next_line().await.unwrap().expect("a handler that runs") != "running" {}
    process.kill().await.unwrap();
    assert!(world.deliver("running").await.unwrap().is_processed());
    assert!(world.deliver("committed").await.unwrap().is_duplicate());
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}
