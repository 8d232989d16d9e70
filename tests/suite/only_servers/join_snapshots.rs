//! `join` in a transaction whose snapshot is older than a claim.

use idempotent_runtime::is_transient;

use crate::suite::harness::{World, claim, claim_in};

#[tokio::test]
async fn join_sees_a_claim_committed_after_its_snapshot() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    // The first read establishes the snapshot.
    sqlx::query("SELECT id FROM effects").fetch_all(&mut *tx).await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_processed());
    let mut inserted = claim_in(&mut tx, &claim("m")).await;
    if let Err(error) = &inserted {
        // With `innodb_snapshot_isolation`, the default since MariaDB 11.6, a newer row is a conflict.
        assert!(is_transient(error), "{error}");
        tx.rollback().await.unwrap();
        tx = world.pool.begin().await.unwrap();
        inserted = claim_in(&mut tx, &claim("m")).await;
    }
    assert!(!inserted.unwrap());
    assert!(claim_in(&mut tx, &claim("another")).await.unwrap());
    tx.commit().await.unwrap();
    assert_eq!(world.claims().await, 2);
}
