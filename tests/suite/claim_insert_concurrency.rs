//! `Claim::insert` on servers, where others write while a transaction is open.

use idempotent_runtime::Disposition;

use crate::suite::harness::{World, claim};

#[tokio::test]
async fn a_claim_that_came_after_the_transaction_began_counts() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    // From now on, the transaction may see only what was committed before.
    sqlx::query("SELECT id FROM effects").fetch_all(&mut *tx).await.unwrap();
    assert!(world.deliver("m").await.unwrap().is_processed());
    let mut inserted = claim("m").insert(&mut tx).await;
    if let Err(error) = &inserted {
        // From 11.6 on, MariaDB refuses what the transaction may not see, unless `innodb_snapshot_isolation` is off.
        assert_eq!(Disposition::of(error), Disposition::Retry);
        tx.rollback().await.unwrap();
        tx = world.pool.begin().await.unwrap();
        inserted = claim("m").insert(&mut tx).await;
    }
    assert!(!inserted.unwrap());
    assert!(claim("another").insert(&mut tx).await.unwrap());
    tx.commit().await.unwrap();
    assert_eq!(world.claims().await, 2);
}
