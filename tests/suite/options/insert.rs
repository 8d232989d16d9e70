//! `Claim::insert` applies a claim's identity and retention, and warns about its other options.

use std::time::Duration;

use idempotent_runtime::{Claim, Error, Isolation, UnixSeconds};
use servers::log;

use crate::suite::harness::clock::{assert_is_kept_for, now};
use crate::suite::harness::{World, claim};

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
async fn a_claim_without_its_key_or_sender_is_rejected() {
    let world = World::new().await;
    let keyless = Claim::in_sequence("tests", "order", 1).unwrap();
    for (claim, missing) in [(keyless, "key"), (claim("m").sender(" "), "sender")] {
        let error = insert(&world, &claim).await.unwrap_err();
        assert!(matches!(Error::find(&error), Some(Error::MissingKey { part, .. }) if part == missing), "{error}");
    }
    assert_eq!(world.claims().await, 0);
}
