//! Every function refuses a consumer name that is invalid, or that two handlers share.

use std::assert_matches;

use idempotent_runtime::{Claim, Error, KeyPart, deliver_each, idempotent, join, join_each, position_of, replay};
use servers::log;
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::{World, claim, claim_for, record};

#[track_caller]
fn assert_invalid<T>(result: sqlx::Result<T>, name: &str) {
    let error = result.map(drop).expect_err(name);
    assert_matches!(Error::find(&error), Some(Error::InvalidConsumer { consumer }) if *consumer == name, "{error}");
}

#[tokio::test]
async fn only_visible_ascii_is_valid_at_any_place_in_a_name() {
    let world = World::new().await;
    for character in '\0'..='\u{ff}' {
        for name in [format!("{character}"), format!("{character}a"), format!("a{character}")] {
            let name = &*name.leak();
            if ('!'..='~').contains(&character) {
                Claim::new(name, 1).expect(name);
            } else {
                // The name is reported before the blank key, so that the message is retried after a fix.
                assert_invalid(Claim::new(name, ""), name);
                assert_invalid(Claim::in_sequence(name, "a", 1), name);
                assert_invalid(position_of(&world.pool, name, "", "a").await, name);
            }
        }
    }
}

#[tokio::test]
async fn every_call_refuses_a_shared_name_and_an_invalid_claim() {
    let world = World::new().await;
    // `consumers.rs` has the two handlers.
    let shared = claim_for("tests.shared", 1);
    for (refused, variant) in [(shared, "ConsumerCollision"), (claim("m").sender(" "), "MissingKey")] {
        let refused = refused.sequence("a", 1);
        let after_a_valid_one = || vec![(claim("valid"), ()), (refused.clone(), ())];
        let batch = deliver_batch(&world.pool, [Ok(refused.clone())], async |tx, _| record(tx, "m").await).await;
        let mut results = vec![
            batch.unwrap().remove(0).map(drop),
            replay(&world.pool, &refused, async |tx| record(tx, "m").await).await.map(drop),
            deliver_each(&world.pool, after_a_valid_one(), async |tx, _| record(tx, "m").await).await.map(drop),
            refused.stored_key().map(drop),
            refused.stored_sender().map(drop),
            refused.stored_entity().map(drop),
        ];
        let mut tx = world.pool.begin().await.unwrap();
        results.push(join(&mut tx, &refused, async |tx| record(tx, "m").await).await.map(drop));
        results.push(join_each(&mut tx, after_a_valid_one(), async |tx, _| record(tx, "m").await).await.map(drop));
        tx.commit().await.unwrap();

        for (index, result) in results.iter().enumerate() {
            assert!(format!("{result:?}").contains(variant), "call {index}: {result:?}");
        }
    }
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

#[derive(KeyPart)]
struct Order(u8);

#[derive(KeyPart)]
struct Refund(u8);

#[idempotent(key = "{id}", sender = "{sender}")]
async fn book<T: KeyPart>(tx: &mut Transaction<'_, Db>, sender: &str, id: T) -> sqlx::Result<()> {
    record(tx, sender).await
}

#[tokio::test]
async fn two_types_that_share_a_name_and_a_sender_are_reported_once() {
    const WARNING: &str = "one handler serves two types";

    let world = World::new().await;
    log::start();
    book(&world.pool, "a", Order(1)).await.unwrap();
    book(&world.pool, "a", &Order(2)).await.unwrap();
    book(&world.pool, "a", "3".to_owned()).await.unwrap();
    book(&world.pool, "b", Refund(4)).await.unwrap();
    assert!(!log::has_line(&[WARNING]), "{}", log::text());

    book(&world.pool, "a", Refund(5)).await.unwrap();
    book(&world.pool, "b", Order(6)).await.unwrap();
    assert!(log::has_line(&["WARN", WARNING, "::Order", "::Refund"]), "{}", log::text());
    assert_eq!(log::text().matches(WARNING).count(), 1);
}
