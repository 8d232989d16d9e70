//! The settled messages that the model does not have.

use std::time::{Duration, SystemTime};

use idempotent_runtime::{Claim, Error, Outcome, deliver, position_of};
use sqlx::{Executor as _, PgTransaction};

use super::listings::store_claim;
use crate::harness::fixture::Fixture;

const PAY: &str = "INSERT INTO payments (cents) VALUES (1)";

async fn pay(db: &Fixture, claim: Claim) -> sqlx::Result<Outcome<()>> {
    deliver(&db.app, &claim, async |tx: &mut PgTransaction<'_>| tx.execute(PAY).await.map(drop)).await
}

/// The consumer calls one handler after the other, and the message has failed in the first.
#[tokio::test]
async fn a_handler_that_the_message_never_reached_needs_its_claim_too() {
    const HANDLERS: [&str; 2] = ["settled.bill", "settled.ship"];
    for (claimed, payments) in [(&HANDLERS[..1], 3), (&HANDLERS[..], 2)] {
        let db = Fixture::new().await;
        for &consumer in claimed {
            store_claim(&db.app, Claim::new(consumer, "evt_5").unwrap()).await.unwrap();
        }
        db.execute(&format!("{PAY}; {PAY}")).await;

        for consumer in HANDLERS {
            pay(&db, Claim::new(consumer, "evt_5").unwrap()).await.unwrap();
        }
        assert_eq!(db.count("payments").await, payments);
    }
}

/// `consecutive_from` was 2 instead of 1, and number 2 has run. The position is already at least the message's number.
#[tokio::test]
async fn a_message_below_a_wrong_first_number_needs_only_its_effect() {
    let db = Fixture::new().await;
    let entry = |number: i64, first| Claim::in_sequence("ledger.book", 7, number).unwrap().consecutive_from(first);
    let error = pay(&db, entry(1, 2)).await.unwrap_err();
    std::assert_matches!(Error::find(&error), Some(Error::BelowFirstNumber { .. }));
    pay(&db, entry(2, 2)).await.unwrap();

    assert_eq!(pay(&db, entry(1, 1)).await.unwrap(), Outcome::Stale);
    db.execute(PAY).await;
    assert_eq!(position_of(&db.app, "ledger.book", "", 7).await.unwrap(), Some(2));

    for number in [1, 2, 3, 3] {
        pay(&db, entry(number, 1)).await.unwrap();
    }
    assert_eq!(db.count("payments").await, 3);
}

/// No body runs under either key, so only the result shows the wrong one.
#[tokio::test]
async fn an_expired_message_is_acknowledged_only_after_a_claim_with_its_own_key() {
    let db = Fixture::new().await;
    let claim = |key: &str| Claim::new("settled.expired", key).unwrap().retention(Duration::from_hours(1));
    let redeliver = async || pay(&db, claim("evt_5").occurred_at(SystemTime::now() - Duration::from_hours(2))).await;

    assert_eq!(store_claim(&db.app, claim("evt5")).await.unwrap(), Outcome::Processed(()));
    let error = redeliver().await.unwrap_err();
    std::assert_matches!(Error::find(&error), Some(Error::Expired { .. }));

    assert_eq!(store_claim(&db.app, claim("evt_5")).await.unwrap(), Outcome::Processed(()));
    assert_eq!(redeliver().await.unwrap(), Outcome::Duplicate);
    assert_eq!(db.count("payments").await, 0);
}
