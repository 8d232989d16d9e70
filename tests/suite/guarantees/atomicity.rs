//! An error, a panic, cancellation or `kill -9` leaves neither claim nor effect before COMMIT is sent, and both or
//! neither afterwards. The pool stays usable.

use std::assert_matches;
use std::future::pending;
use std::time::Duration;

use idempotent_runtime::Outcome;
use sqlx::pool::PoolOptions;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::task::JoinSet;

use crate::suite::harness::{World, deliver_to, drop_after, parents_database, random, record};

#[tokio::test]
async fn handler_error_rolls_back() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let result = deliver_to(&world.pool, "m", async |tx| {
        record(tx, "m").await?;
        Err(sqlx::Error::RowNotFound)
    });
    assert_matches!(result.await, Err(sqlx::Error::RowNotFound));
    assert_rolled_back(&world, "m").await;
}

#[tokio::test]
async fn handler_panic_rolls_back() {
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
    assert_rolled_back(&world, "m").await;
}

#[tokio::test]
async fn nested_delivery_times_out_on_a_single_connection_pool() {
    let options = PoolOptions::new().max_connections(1).acquire_timeout(Duration::from_secs(5));
    let world = World::with(options).await;
    let result = deliver_to(&world.pool, "m", async |_| world.deliver("inner").await.map(drop)).await;
    assert_matches!(result, Err(sqlx::Error::PoolTimedOut));
    assert_rolled_back(&world, "m").await;
}

async fn assert_rolled_back(world: &World, key: &str) {
    world.assert_pool_is_healthy(key).await;
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
    assert!(world.deliver(key).await.unwrap().is_processed());
}

#[tokio::test]
async fn cancellation_at_any_await_is_atomic() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let (mut dropped, mut finished) = (0, 0);
    // The number of polls varies between deliveries, so continue past the first one that finishes.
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

/// Makes 300 deliveries of 50 messages. Some fail, some panic and some are cancelled.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_failures_leave_one_effect_per_message() {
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

/// The process is killed after committing one message, while it is handling the next.
#[tokio::test]
async fn killed_process_keeps_only_committed_messages() {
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
    let mut process = world.process("suite::guarantees::atomicity::killed_process_keeps_only_committed_messages");
    let mut output = BufReader::new(process.stdout.take().unwrap()).lines();
    while output.next_line().await.unwrap().expect("the child exited before its handler ran") != "running" {}
    process.kill().await.unwrap();
    assert!(world.deliver("running").await.unwrap().is_processed());
    assert!(world.deliver("committed").await.unwrap().is_duplicate());
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}
