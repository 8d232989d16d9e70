//! Failures at or just before COMMIT.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use idempotent_runtime::{Error, join_replay, replay};
use sqlx::Executor as _;
use sqlx::pool::PoolOptions;

use crate::suite::harness::{World, beginning_with, claim, deliver_to, record};

#[tokio::test]
async fn deferred_constraint_violation_rolls_back_the_claim() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    world.run("CREATE TABLE parents (id int PRIMARY KEY)").await;
    world.run("CREATE TABLE children (parent int REFERENCES parents DEFERRABLE INITIALLY DEFERRED)").await;
    let result = deliver_to(&world.pool, "m", async |tx| {
        record(tx, "m").await?;
        tx.execute("INSERT INTO children VALUES (1)").await.map(drop)
    });
    let error = result.await.unwrap_err();
    assert!(error.as_database_error().unwrap().is_foreign_key_violation(), "{error}");
    world.assert_pool_is_healthy("m").await;
    assert!(world.deliver("m").await.unwrap().is_processed());
    assert_eq!((world.effects().await, world.claims().await), (1, 1));
}

#[tokio::test]
async fn full_disk_keeps_claim_and_effect_atomic() {
    let world = World::with(beginning_with("PRAGMA max_page_count = 50").max_connections(1)).await;
    for ignored in [false, true] {
        let key = format!("ignored: {ignored}");
        let result = deliver_to(&world.pool, &key, async |tx| {
            record(tx, &key).await?;
            let full = tx.execute("INSERT INTO effects VALUES (zeroblob(1000000))").await;
            if ignored { Ok(()) } else { full.map(drop) }
        });
        let result = result.await;
        if let Err(error) = &result {
            let code = error.as_database_error().unwrap().code();
            let lost = matches!(Error::find(error), Some(Error::TransactionLost { claim_kept: false, .. }));
            assert!(if ignored { lost } else { code.as_deref() == Some("13") }, "{error}");
        }
        world.assert_pool_is_healthy(&key).await;
        assert_eq!(world.deliver(&key).await.unwrap().is_duplicate(), result.is_ok(), "{key}");
    }
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}

/// The hooks count commits and rollbacks, and reject the third commit.
#[tokio::test]
async fn application_hooks_keep_working() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let (commits, rollbacks) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    {
        let mut connection = world.pool.acquire().await.unwrap();
        let mut handle = connection.lock_handle().await.unwrap();
        let (commits, rollbacks) = (Arc::clone(&commits), Arc::clone(&rollbacks));
        handle.set_commit_hook(move || commits.fetch_add(1, Ordering::Relaxed) != 2);
        handle.set_rollback_hook(move || {
            rollbacks.fetch_add(1, Ordering::Relaxed);
        });
    }
    assert!(world.deliver("a").await.unwrap().is_processed());
    assert!(world.deliver("b").await.unwrap().is_processed());
    assert_eq!((commits.load(Ordering::Relaxed), rollbacks.load(Ordering::Relaxed)), (2, 0));
    world.deliver("c").await.unwrap_err();
    assert_eq!(rollbacks.load(Ordering::Relaxed), 1);
    assert!(world.deliver("c").await.unwrap().is_processed());
    assert_eq!((world.effects().await, world.claims().await), (3, 3));
}

/// SQLite uses one error code for this failure and for a missing savepoint.
#[tokio::test]
async fn a_failure_to_store_a_value_names_its_cause() {
    let world = World::new().await;
    world.run("CREATE TRIGGER audit AFTER UPDATE ON processed_messages BEGIN DELETE FROM audit_log; END").await;
    let single = replay(&world.pool, &claim("m"), async |tx| record(tx, "m").await).await;
    let mut tx = world.pool.begin().await.unwrap();
    let joined = join_replay(&mut tx, &claim("m"), async |tx| record(tx, "m").await).await;
    tx.commit().await.unwrap();
    for error in [single.unwrap_err(), joined.unwrap_err()] {
        assert!(error.to_string().contains("audit_log"), "{error}");
    }
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}
