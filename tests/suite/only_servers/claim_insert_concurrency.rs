//! `Claim::insert` with concurrent writers.

use idempotent_runtime::is_transient;

use crate::suite::harness::{World, claim};

#[tokio::test]
async fn insert_sees_a_claim_committed_after_its_snapshot() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    // The first read establishes the snapshot.
    sqlx::query("SELECT id FROM effects").fetch_all(&mut *tx).await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_processed());
    let mut inserted = claim("m").insert(&mut tx).await;
    if let Err(error) = &inserted {
        // With `innodb_snapshot_isolation`, the default since MariaDB 11.6, a newer row is a conflict.
        assert!(is_transient(error), "{error}");
        tx.rollback().await.unwrap();
        tx = world.pool.begin().await.unwrap();
        inserted = claim("m").insert(&mut tx).await;
    }
    assert!(!inserted.unwrap());
    assert!(claim("another").insert(&mut tx).await.unwrap());
    tx.commit().await.unwrap();
    assert_eq!(world.claims().await, 2);
}
