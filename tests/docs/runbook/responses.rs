//! Repairs of a handler with `replay`, whose response names its payment.

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Outcome, idempotent, replay};
use sqlx::PgTransaction;

use super::listings::{Repair, settle_payment, store_claim};
use crate::harness::fixture::Fixture;

const CONSUMER: &str = "settled.pay";

#[idempotent(consumer = "settled.pay", key = "{key}", sender = "{account}", retention = "1d", replay)]
async fn pay(tx: &mut PgTransaction<'_>, account: i64, key: &str) -> sqlx::Result<i64> {
    sqlx::query_scalar("INSERT INTO payments (cents) VALUES (1) RETURNING id").fetch_one(&mut **tx).await
}

fn claim(key: &str) -> Claim {
    Claim::of(CONSUMER, &[("key", &key), ("account", &7)]).unwrap()
}

async fn payments(db: &Fixture) -> Vec<i64> {
    sqlx::query_scalar("SELECT id FROM payments ORDER BY id").fetch_all(&db.app).await.unwrap()
}

#[tokio::test]
async fn retries_that_race_with_the_operator_get_the_one_payment() {
    let db = Fixture::new().await;
    for request in 0..20 {
        let key = request.to_string();
        if request % 2 == 0 {
            pay(&db.app, 7, &key).await.unwrap();
        }
        let retries = try_join_all((0..3).map(|_| pay(&db.app, 7, &key)));
        let (settled, retries) = tokio::try_join!(settle_payment(&db.app, claim(&key)), retries).unwrap();

        let id = settled.value().unwrap();
        assert!(retries.into_iter().all(|retry| retry.value() == Some(id)), "{request}");
        assert_eq!(payments(&db).await, [id]);
        db.execute("DELETE FROM payments").await;
    }
}

#[tokio::test]
async fn a_settled_response_outlasts_the_retention() {
    let db = Fixture::new().await;
    assert_eq!(settle_payment(&db.app, claim("a")).await.unwrap(), Outcome::Processed(1));
    db.purge_after_days(2).await;
    assert_eq!(pay(&db.app, 7, "a").await.unwrap(), Outcome::Replayed(1));
}

/// The request ran again after its claim was purged, so the effect to keep is not the first.
#[tokio::test]
async fn an_existing_claim_keeps_its_response_which_names_the_effect_to_keep() {
    let db = Fixture::new().await;
    pay(&db.app, 7, "a").await.unwrap();
    db.purge_after_days(2).await;
    pay(&db.app, 7, "a").await.unwrap();
    assert_eq!(payments(&db).await, [1, 2]);

    assert_eq!(settle_payment(&db.app, claim("a")).await.unwrap(), Outcome::Replayed(2));
    assert_eq!(pay(&db.app, 7, "a").await.unwrap(), Outcome::Replayed(2));
}

#[tokio::test]
async fn after_store_claim_a_request_has_no_response_until_it_is_replaced() {
    let db = Fixture::new().await;
    store_claim(&db.app, claim("a")).await.unwrap();
    assert_eq!(settle_payment(&db.app, claim("a")).await.unwrap(), Outcome::Duplicate);
    assert_eq!(pay(&db.app, 7, "a").await.unwrap(), Outcome::Duplicate);
    assert_eq!(payments(&db).await, [0; 0]);

    let mut repair = Repair::begin(&db.app).await;
    repair.delete_claim(CONSUMER, &claim("a")).await.unwrap();
    assert_eq!(repair.settle_payment(claim("a")).await.unwrap(), Outcome::Processed(1));
    repair.commit().await;
    assert_eq!(pay(&db.app, 7, "a").await.unwrap(), Outcome::Replayed(1));
}

#[tokio::test]
async fn a_wrong_response_is_replaced_at_the_commit_and_loses_its_fingerprint() {
    let db = Fixture::new().await;
    let request = async |content: &str| {
        replay(&db.app, &claim("a").fingerprint(content), async |_| Ok::<_, sqlx::Error>(-1)).await.map(Outcome::value)
    };
    request("first").await.unwrap();

    for commits in [false, true] {
        let mut repair = Repair::begin(&db.app).await;
        repair.delete_claim(CONSUMER, &claim("a")).await.unwrap();
        repair.settle_payment(claim("a")).await.unwrap();
        if commits {
            repair.commit().await;
        } else {
            repair.roll_back().await;
        }

        let expected = payments(&db).await.pop().unwrap_or(-1);
        assert_eq!((request("first").await.unwrap(), expected > 0), (Some(expected), commits));
        assert_eq!(request("other").await.is_ok(), commits);
    }
}

#[tokio::test]
async fn after_a_rerun_the_clients_response_names_a_payment_that_is_gone() {
    let db = Fixture::new().await;
    assert_eq!(pay(&db.app, 7, "a").await.unwrap(), Outcome::Processed(1));

    let mut repair = Repair::begin(&db.app).await;
    repair.delete_claim(CONSUMER, &claim("a")).await.unwrap();
    repair.execute("DELETE FROM payments").await;
    repair.commit().await;
    pay(&db.app, 7, "a").await.unwrap();
    assert_eq!(payments(&db).await, [2]);
}
