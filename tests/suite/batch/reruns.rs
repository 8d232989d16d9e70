//! A body that has succeeded can be rolled back and run again, which does not undo its changes to memory.

use std::cell::Cell;

use servers::FrozenClock;
use sqlx::Executor as _;

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, record};

/// Delivers a message that writes a row unless `exists` says that it is there, and then one that fails. Returns the rows.
async fn rows_after_a_failure(exists: impl AsyncFn(&mut Tx<'_>) -> sqlx::Result<bool>) -> i64 {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let claims = ["good", "bad"].map(|key| Ok(claim(key)));
    let batch = deliver_batch(&world.pool, claims, async |tx, index| {
        if index == 1 {
            return tx.execute("INSERT INTO effects VALUES (NULL)").await.map(drop);
        }
        if exists(tx).await? { Ok(()) } else { record(tx, "customer").await }
    });
    assert_eq!(labels(&batch.await.unwrap()), ["processed", "failed"]);
    world.effects().await
}

#[tokio::test]
async fn a_rollback_loses_a_write_that_the_body_remembers() {
    let has_written = Cell::new(false);
    assert_eq!(rows_after_a_failure(async |_| Ok(has_written.replace(true))).await, 0);
}

#[tokio::test]
async fn a_body_that_asks_the_database_writes_again() {
    let exists = async |tx: &mut Tx<'_>| Ok(tx.fetch_optional("SELECT id FROM effects").await?.is_some());
    assert_eq!(rows_after_a_failure(exists).await, 1);
}
