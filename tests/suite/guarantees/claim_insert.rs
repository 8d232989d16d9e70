//! `Claim::insert`: a claim in a transaction of the application's own.

use idempotent_runtime::{Error, Outcome, deliver};

use crate::suite::harness::{World, claim, record};

#[tokio::test]
async fn the_claim_commits_or_rolls_back_with_its_transaction() {
    let world = World::new().await;
    for commit in [false, true] {
        let mut tx = world.pool.begin().await.unwrap();
        assert!(claim("m").insert(&mut tx).await.unwrap(), "after a rollback it is free");
        assert!(!claim("m").insert(&mut tx).await.unwrap());
        record(&mut tx, "m").await.unwrap();
        if commit { tx.commit().await.unwrap() } else { tx.rollback().await.unwrap() }
    }
    let mut tx = world.pool.begin().await.unwrap();
    assert!(!claim("m").insert(&mut tx).await.unwrap());
    // A duplicate does not end the transaction.
    record(&mut tx, "another").await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!((world.effects().await, world.claims().await), (2, 1));
}

#[tokio::test]
async fn insert_and_deliver_share_claims() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    assert!(claim("by hand").insert(&mut tx).await.unwrap());
    tx.commit().await.unwrap();
    assert_eq!(world.deliver("by hand").await.unwrap(), Outcome::Duplicate);

    assert!(world.deliver("delivered").await.unwrap().is_processed());
    let mut tx = world.pool.begin().await.unwrap();
    assert!(!claim("delivered").insert(&mut tx).await.unwrap());
}

#[tokio::test]
async fn insert_waits_for_a_delivery() {
    let world = World::new().await;
    for keep in [true, false] {
        let (key, pool) = (if keep { "kept" } else { "given up" }, world.pool.clone());
        let (started, running) = tokio::sync::oneshot::channel();
        let delivery = tokio::spawn(async move {
            deliver(&pool, &claim(key), async |tx| -> sqlx::Result<()> {
                record(tx, key).await?;
                started.send(()).unwrap();
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                if keep { Ok(()) } else { Err(sqlx::Error::RowNotFound) }
            })
            .await
        });
        running.await.unwrap();
        let mut tx = world.pool.begin().await.unwrap();
        assert_eq!(claim(key).insert(&mut tx).await.unwrap(), !keep);
        assert_eq!(delivery.await.unwrap().is_ok(), keep);
    }
}

#[tokio::test]
async fn a_missing_table_is_an_error() {
    let world = World::new().await;
    world.run("DROP TABLE processed_messages").await;
    let mut tx = world.pool.begin().await.unwrap();
    let refused = claim("m").insert(&mut tx).await.unwrap_err();
    assert!(matches!(Error::find(&refused), Some(Error::NotMigrated { .. })), "{refused}");
}
