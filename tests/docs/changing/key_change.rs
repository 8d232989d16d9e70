//! The steps for claiming both keys.

use idempotent_runtime::{Error, Outcome, Template, UnixSeconds, dead_letter, idempotent, purge, replay};
use sqlx::PgTransaction;

use super::{OrderPaid, PROCESSED, assert_expired, claim, days_ago, order_paid, run};
use crate::harness::fixture::Fixture;
use crate::runbook::listings::delete_claim;

#[tokio::test]
async fn claiming_both_keys_lets_old_and_new_instances_run_together() {
    let db = Fixture::new().await;
    let event = |source: &str, id: &str| OrderPaid { source: source.to_owned(), id: id.to_owned(), cents: 500 };
    let old_instance = async |source, id| run(&db.app, claim("billing.orders", id).sender(source)).await.unwrap();
    let both_keys = async |source, id| order_paid(&db.app, &event(source, id)).await.unwrap();
    let after_step_4 = async |source, id| run(&db.app, claim("billing.orders-v2", (source, id))).await.unwrap();

    assert_eq!(old_instance("web", "evt_1").await, PROCESSED);
    assert_eq!(both_keys("web", "evt_1").await, Outcome::Processed(Outcome::Duplicate));
    assert_eq!(both_keys("till", "evt_1").await, Outcome::Processed(PROCESSED));
    assert_eq!(old_instance("till", "evt_1").await, Outcome::Duplicate);
    assert_eq!(both_keys("till", "evt_1").await, Outcome::Duplicate);
    assert_eq!(db.count("payments").await, 1);

    assert_eq!(after_step_4("till", "evt_1").await, Outcome::Duplicate);
    assert_eq!(after_step_4("till", "evt_2").await, PROCESSED);
}

#[tokio::test]
async fn a_message_runs_again_only_once_both_claims_are_deleted() {
    let db = Fixture::new().await;
    let event = OrderPaid { source: "web".to_owned(), id: "evt_1".to_owned(), cents: 500 };
    let old_claim = claim("billing.orders", "evt_1").sender("web");
    let new_claim = claim("billing.orders-v2", ("web", "evt_1"));
    order_paid(&db.app, &event).await.unwrap();

    delete_claim(&db.app, "billing.orders", &old_claim).await.unwrap();
    assert_eq!(order_paid(&db.app, &event).await.unwrap(), Outcome::Duplicate);
    delete_claim(&db.app, "billing.orders-v2", &new_claim).await.unwrap();
    assert_eq!(order_paid(&db.app, &event).await.unwrap(), Outcome::Processed(PROCESSED));

    delete_claim(&db.app, "billing.orders-v2", &new_claim).await.unwrap();
    assert_eq!(order_paid(&db.app, &event).await.unwrap(), Outcome::Processed(Outcome::Duplicate));
}

#[idempotent(
    consumer = "api.v2",
    key = "{key}",
    sender = "{account}",
    fingerprint = "{uri}:{body}",
    retention = "1d",
    replay
)]
async fn pay_by_new_key(
    tx: &mut PgTransaction<'_>,
    account: i64,
    key: &str,
    old_key: &str,
    uri: &str,
    body: &[u8],
) -> sqlx::Result<Option<i64>> {
    pay_by_old_key(tx, account, old_key, uri, body).await.map(Outcome::value)
}

/// The HTTP page's handler after step 1, with a body that is only the amount.
#[idempotent(
    consumer = "api.create_payment",
    key = "{key}",
    sender = "{account}",
    fingerprint = "{uri}:{body}",
    retention = "1d",
    replay,
    join
)]
async fn pay_by_old_key(
    tx: &mut PgTransaction<'_>,
    account: i64,
    key: &str,
    uri: &str,
    body: &[u8],
) -> sqlx::Result<i64> {
    let insert = "INSERT INTO payments (account, cents) VALUES ($1, $2) RETURNING id";
    let cents: i64 = serde_json::from_slice(body).map_err(dead_letter)?;
    sqlx::query_scalar(insert).bind(account).bind(cents).fetch_one(&mut **tx).await
}

#[tokio::test]
async fn a_response_is_replayed_at_every_step_of_a_key_change() {
    let db = Fixture::new().await;
    let one_key = async |consumer, key: &str, body: &[u8]| {
        let claim =
            claim(consumer, key).sender(1).fingerprint(Template::new("{uri}:{body}", &[&"/payments", &body]).unwrap());
        replay(&db.app, &claim, async |_| Ok::<_, sqlx::Error>(-1)).await
    };
    // The old key is the header as it was sent, and the new one has no quotes.
    let both_keys = async |header: &str, body: &[u8]| {
        pay_by_new_key(&db.app, 1, header.trim_matches('"'), header, "/payments", body)
            .await
            .map(|outcome| outcome.value().flatten())
    };
    let is_mismatch = |error: sqlx::Error| matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }));

    assert_eq!(one_key("api.create_payment", r#""old""#, b"500").await.unwrap(), Outcome::Processed(-1));
    both_keys(r#""new""#, b"no number").await.unwrap_err();
    for (header, id) in [(r#""old""#, -1), (r#""new""#, 1)] {
        for _ in 0..2 {
            assert_eq!(both_keys(header, b"500").await.unwrap(), Some(id), "{header}");
            assert!(both_keys(header, b"900").await.is_err_and(is_mismatch), "{header}");
        }
        assert_eq!(one_key("api.create_payment", header, b"500").await.unwrap(), Outcome::Replayed(id));
        // After step 4, the handler returns the value without an `Option`.
        assert_eq!(one_key("api.v2", header.trim_matches('"'), b"500").await.unwrap(), Outcome::Replayed(id));
    }

    // Only the old claim can notice this reuse, and it must leave no new claim behind.
    one_key("api.create_payment", "reused", b"500").await.unwrap();
    assert!(both_keys("reused", b"900").await.is_err_and(is_mismatch));
    assert_eq!(both_keys("reused", b"500").await.unwrap(), Some(-1));
    assert_eq!(db.count("payments").await, 1);
}

#[tokio::test]
async fn the_new_claim_lasts_as_long_as_the_old_one() {
    let db = Fixture::new().await;
    let event = OrderPaid { source: "web".to_owned(), id: "evt_1".to_owned(), cents: 500 };
    order_paid(&db.app, &event).await.unwrap();

    // Step 4 has deleted the old handler, and the retry comes on the last day.
    db.execute("UPDATE processed_messages SET expires_at = expires_at - interval '29 days'").await;
    assert_eq!(purge(&db.app).await.unwrap(), 0);
    assert_eq!(run(&db.app, claim("billing.orders-v2", ("web", "evt_1"))).await.unwrap(), Outcome::Duplicate);
}

#[tokio::test]
async fn a_payment_of_the_http_pages_handler_is_replayed_after_step_2() {
    const BODY: &[u8] = br#"{"cents":500}"#;
    let db = Fixture::new().await;
    let id = crate::http::pay(&db.app, "k", BODY).await.value();
    // The handler's default name has this package in place of `api`.
    db.execute("UPDATE processed_messages SET consumer = replace(consumer, 'tests-docs.', 'api.')").await;

    assert_eq!(pay_by_new_key(&db.app, 1, "new", "k", "/payments", BODY).await.unwrap(), Outcome::Processed(id));
    assert_eq!(db.count("payments").await, 1);
    assert_eq!(db.count("processed_messages WHERE round(extract(epoch FROM expires_at - now()) / 3600) = 24").await, 2);
}

#[idempotent(consumer = "dated.new", key = "v2:{id}", retention = "30d", occurred_at = "created")]
async fn dated(tx: &mut PgTransaction<'_>, id: &str, created: UnixSeconds) -> sqlx::Result<Outcome<()>> {
    dated_by_old_key(tx, id, created).await
}

#[idempotent(consumer = "dated.old", key = "{id}", retention = "30d", occurred_at = "created", join)]
async fn dated_by_old_key(tx: &mut PgTransaction<'_>, id: &str, created: UnixSeconds) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO payments (cents) VALUES (1)").execute(&mut **tx).await.map(drop)
}

#[tokio::test]
async fn with_occurred_at_on_both_only_a_message_beyond_the_retention_is_rejected() {
    let db = Fixture::new().await;
    run(&db.app, claim("dated.old", "known")).await.unwrap();

    assert_eq!(dated(&db.app, "known", days_ago(8)).await.unwrap(), Outcome::Processed(Outcome::Duplicate));
    assert_eq!(dated(&db.app, "late", days_ago(8)).await.unwrap(), Outcome::Processed(PROCESSED));
    assert_expired(dated(&db.app, "purged", days_ago(31)).await);
    assert_eq!(db.count("payments").await, 1);
}
