//! Repairs of a handler with `replay`, whose response names its payment.

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Outcome, idempotent};
use sqlx::PgTransaction;

use super::listings::{delete_claim, settle_payment, store_claim};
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

/// Why the cases that forbid a rerun are also checked before its first step.
#[tokio::test]
async fn after_store_claim_a_settled_request_has_no_response() {
    let db = Fixture::new().await;
    store_claim(&db.app, claim("a")).await.unwrap();
    assert_eq!(settle_payment(&db.app, claim("a")).await.unwrap(), Outcome::Duplicate);
    assert_eq!(pay(&db.app, 7, "a").await.unwrap(), Outcome::Duplicate);
    assert_eq!(payments(&db).await, [0; 0]);
}

#[tokio::test]
async fn after_a_rerun_the_clients_response_names_a_payment_that_is_gone() {
    let db = Fixture::new().await;
    assert_eq!(pay(&db.app, 7, "a").await.unwrap(), Outcome::Processed(1));

    store_claim(&db.app, claim("a")).await.unwrap();
    db.execute(&format!("DELETE FROM payments; {}", delete_claim(CONSUMER, "7", "a"))).await;
    pay(&db.app, 7, "a").await.unwrap();
    assert_eq!(payments(&db).await, [2]);
}
