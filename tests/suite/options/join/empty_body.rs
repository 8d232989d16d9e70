//! `join` with an empty body records a message that was processed some other way.

use std::assert_matches;

use idempotent_runtime::{Error, Outcome, deliver};

use crate::suite::harness::{World, claim, claim_in, record};

#[tokio::test]
async fn join_and_deliver_share_claims() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    assert!(claim_in(&mut tx, &claim("by hand")).await.unwrap());
    tx.commit().await.unwrap();
    assert_eq!(world.deliver("by hand").await.unwrap(), Outcome::Duplicate);

    assert!(world.deliver("delivered").await.unwrap().is_processed());
    let mut tx = world.pool.begin().await.unwrap();
    assert!(!claim_in(&mut tx, &claim("delivered")).await.unwrap());
}

#[tokio::test]
async fn join_waits_for_a_delivery() {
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
        assert_eq!(claim_in(&mut tx, &claim(key)).await.unwrap(), !keep);
        assert_eq!(delivery.await.unwrap().is_ok(), keep);
    }
}

#[tokio::test]
async fn a_missing_table_is_an_error() {
    let world = World::new().await;
    world.run("DROP TABLE processed_messages").await;
    let mut tx = world.pool.begin().await.unwrap();
    let refused = claim_in(&mut tx, &claim("m")).await.unwrap_err();
    assert_matches!(Error::find(&refused), Some(Error::NotMigrated { .. }), "{refused}");
}

#[tokio::test]
async fn later_deliveries_must_match_its_fingerprint() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    assert!(claim_in(&mut tx, &claim("m").fingerprint(1)).await.unwrap());
    tx.commit().await.unwrap();

    let send =
        async |content| deliver(&world.pool, &claim("m").fingerprint(content), async |tx| record(tx, "m").await).await;
    assert_eq!(send(1).await.unwrap(), Outcome::Duplicate);
    let error = send(2).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
}
