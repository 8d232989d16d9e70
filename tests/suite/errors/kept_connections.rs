//! A failure that leaves its connection healthy does not cost the pool that connection.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;

use idempotent_runtime::{Claim, deliver, join};
use servers::FrozenClock;
use sqlx::pool::PoolOptions;
use sqlx::{Connection as _, Executor as _};

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::payout::assert_outlived;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, WEEK, World, claim, deliver_to, record};

/// Returns a world whose pool has one connection, and counts how often it has to open another.
async fn counting_reconnections(reconnections: &'static AtomicUsize) -> World {
    let options = PoolOptions::new().max_connections(1).after_connect(|_, _| {
        reconnections.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { Ok(()) })
    });
    let world = World::with(options).await;
    reconnections.store(0, Ordering::Relaxed);
    world
}

#[tokio::test]
async fn after_a_rejected_message_or_a_handlers_error() {
    static RECONNECTIONS: AtomicUsize = AtomicUsize::new(0);
    let world = counting_reconnections(&RECONNECTIONS).await;
    for (claim, expected) in [
        (claim("m").retention(WEEK).occurred_at(SystemTime::UNIX_EPOCH), "Expired"),
        (claim("m").sequence("ledger", 2).consecutive_from(1), "SequenceGap"),
        (claim("m"), "failed"),
    ] {
        let result = deliver(&world.pool, &claim, async |_| Err::<(), _>(sqlx::Error::RowNotFound)).await;
        assert_eq!(labels(&[result]), [expected]);
        world.assert_pool_is_healthy(expected).await;
        assert_eq!(RECONNECTIONS.load(Ordering::Relaxed), 0, "{expected}");
    }
}

#[tokio::test]
async fn after_a_batch_in_which_a_message_fails() {
    static RECONNECTIONS: AtomicUsize = AtomicUsize::new(0);
    let world = counting_reconnections(&RECONNECTIONS).await;
    let _clock = FrozenClock::start();
    for statement in ["SELECT 1", "SELECT * FROM missing"] {
        let claims = (0..3).map(|id| Claim::new("tests", (statement, id)));
        let batch = deliver_batch(&world.pool, claims, async |tx, index| {
            if index != 1 {
                return record(tx, "m").await;
            }
            tx.execute(statement).await?;
            Err(sqlx::Error::RowNotFound)
        });
        assert_eq!(labels(&batch.await.unwrap()), ["processed", "failed", "processed"]);
        assert!(deliver_to(&world.pool, statement, async |_| Ok(())).await.unwrap().is_processed());
        assert_eq!(RECONNECTIONS.load(Ordering::Relaxed), 0, "{statement}");
    }
}

#[tokio::test]
async fn after_a_batch_whose_last_body_rolls_back_a_nested_transaction() {
    static RECONNECTIONS: AtomicUsize = AtomicUsize::new(0);
    let world = counting_reconnections(&RECONNECTIONS).await;
    let _clock = FrozenClock::start();
    let batch = deliver_batch(&world.pool, (0..3).map(|id| Claim::new("tests", id)), async |tx, index| {
        if index == 2 {
            tx.begin().await?.rollback().await?;
        }
        record(tx, "m").await
    });
    assert_eq!(labels(&batch.await.unwrap()), ["processed"; 3]);
    assert_eq!((world.effects().await, RECONNECTIONS.load(Ordering::Relaxed)), (3, 0));
}

#[tokio::test]
async fn after_a_joined_handler_has_ended_the_callers_transaction() {
    static RECONNECTIONS: AtomicUsize = AtomicUsize::new(0);
    let world = counting_reconnections(&RECONNECTIONS).await;
    let body = async |tx: &mut Tx<'_>| tx.execute("ROLLBACK; BEGIN").await;
    let mut tx = world.pool.begin().await.unwrap();
    assert_outlived(&join(&mut tx, &claim("m"), body).await.unwrap_err());
    tx.rollback().await.unwrap();
    world.assert_pool_is_healthy("after the rollback").await;
    assert_eq!(RECONNECTIONS.load(Ordering::Relaxed), 0);
}
