//! Each consumer, sender and key has one effect, however many deliveries run concurrently.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use idempotent_runtime::{Claim, Outcome, deliver};
use sqlx::pool::PoolOptions;
use tokio::task::JoinSet;

use crate::suite::harness::{Tx, World, beginning_with, claim, deliver_to, parents_database, record, settings};

#[tokio::test]
async fn redelivery_is_a_duplicate() {
    let world = World::new().await;
    assert_eq!(world.deliver("m").await.unwrap(), Outcome::Processed(()));
    assert_eq!(world.deliver("m").await.unwrap(), Outcome::Duplicate);
    assert_eq!((world.effects().await, world.claims().await), (1, 1));
}

#[tokio::test]
async fn concurrent_deliveries_run_the_handler_once() {
    assert_one_runs(&World::new().await, 32, 0).await;
}

#[tokio::test]
async fn waiting_delivery_runs_after_the_first_fails() {
    assert_one_runs(&World::new().await, 3, 1).await;
}

#[tokio::test]
async fn waiting_delivery_runs_after_64_failures() {
    assert_one_runs(&World::with(PoolOptions::new().max_connections(crate::WRITERS)).await, 65, 64).await;
}

#[tokio::test]
async fn every_isolation_level_gives_one_effect() {
    for level in crate::ISOLATION {
        assert_one_runs(&World::with(beginning_with(level)).await, 16, 1).await;
    }
}

/// Delivers one message concurrently. The first `failures` runs of the handler fail.
async fn assert_one_runs(world: &World, deliveries: usize, failures: usize) {
    let runs = Arc::new(AtomicUsize::new(0));
    let mut tasks = JoinSet::new();
    for _ in 0..deliveries {
        let (pool, runs) = (world.pool.clone(), Arc::clone(&runs));
        tasks.spawn(async move {
            deliver_to(&pool, "m", async |tx| {
                record(tx, "m").await?;
                // Meanwhile the others wait for the claim.
                tokio::time::sleep(Duration::from_millis(5)).await;
                if runs.fetch_add(1, Ordering::Relaxed) < failures { Err(sqlx::Error::RowNotFound) } else { Ok(()) }
            })
            .await
        });
    }
    let results = tasks.join_all().await;
    let count = |is: fn(&sqlx::Result<Outcome<()>>) -> bool| results.iter().filter(|result| is(result)).count();
    assert_eq!(count(|result| matches!(result, Err(sqlx::Error::RowNotFound))), failures, "{results:?}");
    assert_eq!(count(|result| matches!(result, Ok(Outcome::Processed(())))), 1, "{results:?}");
    assert_eq!(count(|result| matches!(result, Ok(Outcome::Duplicate))), deliveries - failures - 1, "{results:?}");
    assert_eq!((world.effects().await, world.claims().await), (1, 1));
}

#[tokio::test]
async fn two_processes_give_one_effect_per_message() {
    const MESSAGES: i64 = 50;
    if let Some(pool) = parents_database().await {
        for id in (0..MESSAGES).map(|id| id.to_string()) {
            deliver_to(&pool, &id, async |tx| record(tx, &id).await).await.unwrap();
        }
        return;
    }
    let world = World::new().await;
    // On SQLite, this switches the database to WAL mode.
    world.run(crate::ISOLATION[0]).await;
    let mut processes =
        [(); 2].map(|()| world.process("suite::guarantees::one_effect::two_processes_give_one_effect_per_message"));
    for process in &mut processes {
        assert!(process.wait().await.unwrap().success());
    }
    assert_eq!(world.effects().await, MESSAGES);
}

#[tokio::test]
async fn delivery_preserves_session_settings() {
    let world = World::with(beginning_with(crate::SET_LIMIT).max_connections(1)).await;
    let before = settings(&world.pool).await;
    let settings_of = async |tx: &mut Tx<'_>| {
        assert_eq!(settings(&mut **tx).await, before);
        Ok(())
    };
    assert!(deliver_to(&world.pool, "m", settings_of).await.unwrap().is_processed());
    assert!(deliver_to(&world.pool, "m", settings_of).await.unwrap().is_duplicate());
    assert_eq!(settings(&world.pool).await, before);
}

#[tokio::test]
async fn keys_are_scoped_by_consumer_and_sender() {
    let world = World::new().await;
    let claims = [claim("m"), Claim::new("others", "m").unwrap(), claim("m").sender("a"), claim("m").sender("b")];
    for claim in claims {
        let outcome = deliver(&world.pool, &claim, async |tx| record(tx, "m").await);
        assert!(outcome.await.unwrap().is_processed(), "{claim:?}");
    }
    assert_eq!(world.effects().await, 4);
}
