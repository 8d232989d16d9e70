//! A server may refuse what only a shared transaction asks of it. That is no outage.

use std::assert_matches;
use std::cell::Cell;

use idempotent_runtime::{Claim, Error};
use servers::{FrozenClock, Proxy, log};
use sqlx::Pool;
use sqlx::pool::PoolOptions;

use crate::Db;
use crate::suite::harness::batches::{deliver_batch, reasons_for_not_sharing};
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, record, settings};

/// Delivers through a proxy that turns a part of a statement into a syntax error.
async fn assert_runs_alone(refused: &str) {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    proxy.rewrite(refused, &"?".repeat(refused.len()));
    let pool = Pool::<Db>::connect(proxy.url()).await.unwrap();
    log::start();
    for call in 0..2 {
        let claims = (0..10).map(|index| Claim::new("tests", (call, index)));
        let results = deliver_batch(&pool, claims, async |tx, _| record(tx, "m").await).await;
        assert_eq!(labels(&results.unwrap()), ["processed"; 10], "{refused}");
    }
    assert!(proxy.replacements() > 0, "nothing contained {refused}");
    assert_eq!(world.effects().await, 20);
    assert_eq!(reasons_for_not_sharing("refuses"), 1, "{}", log::text());
}

#[tokio::test]
async fn messages_run_alone_if_only_that_works() {
    if <Db as sqlx::Database>::NAME == "MySQL" {
        // Multi-primary Group Replication refuses this level.
        assert_runs_alone("SERIALIZABLE").await;
        assert_runs_alone("INSERT IGNORE").await;
    } else {
        assert_runs_alone("FROM pg_constraint").await;
    }
}

#[tokio::test]
async fn an_error_that_a_message_also_gets_alone_is_an_outage() {
    let world = World::new().await;
    world.run("DROP TABLE processed_messages").await;
    log::start();
    let claims = (0..10).map(|index| Claim::new("tests", index));
    let error = deliver_batch(&world.pool, claims, async |tx, _| record(tx, "m").await).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
    assert_eq!(reasons_for_not_sharing(""), 0, "{}", log::text());
}

/// Delivers three messages. After the last one has run in their shared transaction, the server refuses a statement.
async fn assert_survives_late_refusal(refused: &str) {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::<Db>::new().max_connections(1).connect(proxy.url()).await.unwrap();
    let before = settings(&pool).await;
    let (_clock, has_refused, replacements) = (FrozenClock::start(), Cell::new(false), Cell::new(0));
    let batch = deliver_batch(&pool, (0..3).map(|index| Claim::new("tests", index)), async |tx, index| {
        replacements.update(|count| count + proxy.replacements());
        proxy.reset();
        if index == 2 && !has_refused.replace(true) {
            proxy.rewrite(refused, &"?".repeat(refused.len()));
        }
        record(tx, "m").await
    });
    assert_eq!(labels(&Box::pin(batch).await.unwrap()), ["processed"; 3], "{refused}");
    assert!(replacements.get() > 0, "no message ran again after a refusal of {refused}");
    assert_eq!((world.effects().await, settings(&pool).await), (3, before), "{refused}");
}

#[tokio::test]
async fn messages_run_again_if_the_server_refuses_their_shared_commit() {
    assert_survives_late_refusal("COMMIT").await;
}

#[tokio::test]
async fn a_lock_timeout_that_cannot_be_restored_does_not_reach_the_pool() {
    let is_mysql = <Db as sqlx::Database>::NAME == "MySQL";
    assert_survives_late_refusal(if is_mysql { "= @idempotent_batch_wait" } else { "LOCAL lock_timeout" }).await;
}
