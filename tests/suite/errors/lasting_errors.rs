//! An error that another connection would repeat is returned as it is, and is not retried for long.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{Error, deliver, is_transient, join, position_of};
use sqlx::Executor as _;
use sqlx::error::{DatabaseError, ErrorKind};
use sqlx::pool::PoolOptions;
use tokio::time::timeout;

use crate::Db;
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, claim, counting_attempts, deliver_to, record};

/// On MySQL and MariaDB, the library does not classify this error, so only a ping tells it from a lost connection.
#[tokio::test]
async fn a_claim_that_fails_on_a_live_connection_is_not_retried() {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);

    let world = World::with(counting_attempts(&ATTEMPTS)).await;
    world.run("ALTER TABLE processed_messages ADD tenant int NOT NULL").await;
    ATTEMPTS.store(0, Ordering::Relaxed);
    let error = world.deliver("m").await.unwrap_err();
    assert_eq!(error.as_database_error().map(DatabaseError::kind), Some(ErrorKind::NotNullViolation), "{error}");
    assert_eq!(ATTEMPTS.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_read_that_fails_on_a_live_connection_is_not_retried() {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);

    let world = World::with(counting_attempts(&ATTEMPTS)).await;
    world.run("DROP TABLE processed_messages_positions").await;
    ATTEMPTS.store(0, Ordering::Relaxed);
    let error = position_of(&world.pool, "tests", "", "a").await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
    assert_eq!(ATTEMPTS.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn queued_deliveries_of_one_message_each_get_the_error() {
    let world = World::new().await;
    world.run("DROP TABLE processed_messages").await;
    let claim = claim("m").wait(Duration::ZERO);
    let deliveries = (0..5).map(|_| deliver(&world.pool, &claim, async |tx| record(tx, "m").await));
    assert_eq!(labels(&join_all(deliveries).await), ["NotMigrated"; 5]);
}

/// After a failover, the one connection that was in the pool may lead to the old primary.
#[tokio::test]
async fn a_database_that_stays_read_only_is_tried_on_only_one_new_connection() {
    static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);

    let world = World::new().await;
    let options = PoolOptions::<Db>::new().max_connections(1).after_connect(|connection, _| {
        CONNECTIONS.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { connection.execute(crate::READ_ONLY).await.map(drop) })
    });
    let pool = options.connect(world.database.direct_url()).await.unwrap();
    let error = deliver_to(&pool, "m", async |tx| record(tx, "m").await).await.unwrap_err();
    assert!(is_transient(&error), "{error}");
    assert!(CONNECTIONS.load(Ordering::Relaxed) <= 2, "{CONNECTIONS:?}");
}

#[tokio::test]
async fn a_joined_message_that_is_rejected_does_not_use_up_its_wait() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    let early = claim("m").sequence("ledger", 2).consecutive_from(1).wait(Duration::from_hours(1));
    let call = timeout(Duration::from_mins(1), join(&mut tx, &early, async |tx| record(tx, "m").await));
    assert_eq!(labels(&[call.await.expect("the call should not wait")]), ["SequenceGap"]);
}
