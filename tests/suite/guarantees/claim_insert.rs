//! `Claim::insert`: a claim in a transaction of the application's own.

use std::time::Duration;

use idempotent_runtime::{Claim, Error, Isolation, Outcome, UnixSeconds, deliver};
use servers::log;

use crate::suite::harness::clock::{assert_is_kept_for, now};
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

async fn insert(world: &World, claim: &Claim) -> sqlx::Result<bool> {
    let mut tx = world.pool.begin().await?;
    let result = claim.insert(&mut tx).await;
    tx.commit().await?;
    result
}

#[tokio::test]
async fn each_ignored_option_is_named_and_has_no_effect() {
    let world = World::new().await;
    for (claim, expected) in [
        (claim("a").sender("shop"), None),
        (claim("b").fingerprint(1), Some("fingerprint")),
        (claim("c").sequence("order", 1), Some("sequence")),
        (claim("d").occurred_at(UnixSeconds(1)), Some("occurred_at")),
        (claim("e").occurred_at(UnixSeconds(5_000_000_000)), Some("occurred_at")),
        (claim("f").wait(Duration::ZERO), Some("wait")),
        (claim("g").isolation(Isolation::Serializable), Some("isolation")),
        (claim("h").fingerprint(1).wait(Duration::ZERO), Some("fingerprint, wait")),
    ] {
        log::start();
        let start = now(&world).await;
        let claim = claim.retention(Duration::from_hours(1));
        assert!(insert(&world, &claim).await.unwrap());
        match expected {
            Some(names) => assert!(log::has_line(&["WARN", &format!("ignored={names:?}")]), "{}", log::text()),
            None => assert!(!log::has_line(&["ignored="]), "{}", log::text()),
        }
        assert_is_kept_for(&world, claim.stored_key().unwrap(), start, 3_600_000).await;
    }
    assert!(!insert(&world, &claim("b").fingerprint(2)).await.unwrap());
    assert_eq!(world.number("SELECT count(*) FROM processed_messages_positions").await, 0);
}

#[tokio::test]
async fn later_deliveries_must_match_an_inserted_fingerprint() {
    let world = World::new().await;
    assert!(insert(&world, &claim("m").fingerprint(1)).await.unwrap());

    let send =
        async |content| deliver(&world.pool, &claim("m").fingerprint(content), async |tx| record(tx, "m").await).await;
    assert_eq!(send(1).await.unwrap(), Outcome::Duplicate);
    let error = send(2).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. })), "{error}");
}

#[tokio::test]
async fn a_claim_without_its_key_or_sender_is_rejected() {
    let world = World::new().await;
    let keyless = Claim::in_sequence("tests", "order", 1).unwrap();
    for (claim, missing) in [(keyless, "key"), (claim("m").sender(" "), "sender")] {
        let error = insert(&world, &claim).await.unwrap_err();
        assert!(matches!(Error::find(&error), Some(Error::MissingKey { part, .. }) if part == missing), "{error}");
    }
    assert_eq!(world.claims().await, 0);
}
