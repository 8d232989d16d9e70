//! The two cases in which claiming both keys does not work: messages share the old key, or the new one.

use std::time::Duration;

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, KeyPart, deliver, join};
use sqlx::{Executor as _, PgTransaction};

use super::{COPIES, DAY, PROCESSED, Recipes, claim, run};
use crate::harness::fixture::Fixture;

const CENTURY: Duration = Duration::from_secs(36_500 * DAY);

/// Returns a claim of the deployed handler, with a retention of seven days.
fn handler(key: impl KeyPart) -> Claim {
    claim("shop.fulfil", key)
}

/// Returns a claim of the new handler that calls the deployed one.
fn wrapper(key: impl KeyPart) -> Claim {
    claim("shop.fulfil-v2", key).retention(CENTURY)
}

async fn pay(tx: &mut PgTransaction<'_>) -> sqlx::Result<()> {
    tx.execute("INSERT INTO payments (cents) VALUES (1)").await.map(drop)
}

/// Delivers overlapping copies, and returns the number of payments that they made.
async fn send(db: &Fixture, claim: Claim) -> i64 {
    let before = db.count("payments").await;
    try_join_all((0..COPIES).map(|_| deliver(&db.app, &claim, pay))).await.unwrap();
    db.count("payments").await - before
}

/// Like [`send`], but the body runs only if both claims are new.
async fn send_with_both_keys(db: &Fixture, outer: Claim, inner: Claim) -> i64 {
    let before = db.count("payments").await;
    let body = async |tx: &mut PgTransaction<'_>| join(tx, &inner, pay).await;
    try_join_all((0..COPIES).map(|_| deliver(&db.app, &outer, body))).await.unwrap();
    db.count("payments").await - before
}

/// Rebuilds the claims of a handler that has applied one message.
async fn correct_key(db: &Fixture, applied: Claim) {
    db.execute(&Recipes::read().delete_claims).await;
    assert_eq!(run(&db.app, applied).await.unwrap(), PROCESSED);
}

#[tokio::test]
async fn claiming_both_keys_loses_an_orders_second_payment() {
    let db = Fixture::new().await;
    assert_eq!(send(&db, handler("order-7")).await, 1);

    assert_eq!(send_with_both_keys(&db, wrapper(("order-7", 2)), handler("order-7")).await, 0);
    assert_eq!(send(&db, wrapper(("order-7", 2))).await, 0, "a redelivery after step 4");
}

#[tokio::test]
async fn claiming_both_keys_runs_an_earlier_order_again_for_its_next_event() {
    let db = Fixture::new().await;
    assert_eq!(send(&db, handler("evt_1 of order-7")).await, 1);
    assert_eq!(send(&db, handler("evt_2 of order-8")).await, 1);

    assert_eq!(send_with_both_keys(&db, wrapper("order-7"), handler("evt_3 of order-7")).await, 1);
    db.purge_after_days(8).await;
    assert_eq!(send(&db, wrapper("order-8")).await, 1, "an event after step 4");
}

#[tokio::test]
async fn a_rebuild_stops_an_earlier_orders_events_for_the_new_retention() {
    for (retention, late_payments) in [(Duration::from_secs(7 * DAY), 1), (CENTURY, 0)] {
        let db = Fixture::new().await;
        assert_eq!(send(&db, handler("evt_1 of order-7")).await, 1);

        let by_order = |order| handler(order).retention(retention);
        correct_key(&db, by_order("order-7")).await;
        assert_eq!(send(&db, by_order("order-7")).await, 0);
        assert_eq!(send(&db, by_order("order-8")).await, 1);

        db.purge_after_days(365).await;
        assert_eq!(send(&db, by_order("order-7")).await, late_payments, "{retention:?}");
    }
}

/// Why a rebuild leaves out a refusal if a later message can have the same key.
#[tokio::test]
async fn importing_a_refusal_under_a_shared_key_loses_the_next_message() {
    for (is_imported, payments) in [(false, 1), (true, 0)] {
        let db = Fixture::new().await;
        assert_eq!(run(&db.app, handler("evt_1 of order-7")).await.unwrap(), PROCESSED);

        db.execute(&Recipes::read().delete_claims).await;
        if is_imported {
            run(&db.app, handler("order-7")).await.unwrap();
        }
        assert_eq!(send(&db, handler("order-7")).await, payments);
    }
}
