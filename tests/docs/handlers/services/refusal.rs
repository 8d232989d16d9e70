//! Trying again after the other service has refused, and has stored that answer under the key.

use futures_util::future::join_all;
use idempotent_runtime::{Claim, idempotent};
use sqlx::PgTransaction;

use super::{DECLINED, PaymentApi, charge_for};
use crate::fixture::{Fixture, code_spans, page};

#[tokio::test]
async fn every_retry_gets_a_first_refusal() {
    let db = Fixture::new().await;
    let api = PaymentApi::losing_its_first_reply();
    api.decline_next_request();
    charge_for(&db.app, "7", "charge", &api).await.unwrap_err();
    assert_eq!(charge_for(&db.app, "7", "charge", &api).await.unwrap().value().unwrap(), DECLINED);
}

#[tokio::test]
async fn a_count_of_deliveries_in_the_purpose_pays_twice_after_a_lost_reply() {
    let db = Fixture::new().await;
    let api = PaymentApi::losing_its_first_reply();
    charge_for(&db.app, "7", "charge:1", &api).await.unwrap_err();
    charge_for(&db.app, "7", "charge:2", &api).await.unwrap();
    assert_eq!(api.charges(), ["7", "7"]);
}

#[idempotent(key = "{order}:{refusals}", retention = "36500d")]
async fn try_to_charge(
    tx: &mut PgTransaction<'_>,
    #[claim] claim: &Claim,
    order: &str,
    refusals: i32,
    api: &PaymentApi,
) -> anyhow::Result<()> {
    sqlx::query("SELECT 1 FROM orders WHERE id = $1 FOR KEY SHARE").bind(order).fetch_one(&mut **tx).await?;
    let answer = api.charge(order, &claim.idempotency_key("charge")).await?;
    let update = if answer == DECLINED {
        sqlx::query("UPDATE orders SET refusals = $1 WHERE id = $2").bind(refusals + 1)
    } else {
        sqlx::query("UPDATE orders SET charge = $1 WHERE id = $2").bind(answer)
    };
    update.bind(order).execute(&mut **tx).await?;
    Ok(())
}

#[tokio::test]
async fn a_new_try_after_a_refusal_charges_once() {
    let options = r#"key = "{order}:{refusals}", retention = "36500d""#;
    assert!(code_spans(&page("services")).any(|code| code == options));

    for loses_replies in [false, true] {
        let db = Fixture::new().await;
        db.execute("ALTER TABLE orders ADD refusals int DEFAULT 0; INSERT INTO orders (id) VALUES ('7')").await;
        let api = PaymentApi::default();
        api.decline_next_request();

        // The customer asks three times, and every message so far is delivered eight times at once.
        let mut messages: Vec<i32> = Vec::new();
        for (charges, is_new) in [(0, true), (1, true), (1, false)] {
            let refusals = sqlx::query_scalar("SELECT refusals FROM orders").fetch_one(&db.app).await.unwrap();
            messages.extend([refusals; 8]);
            if loses_replies && is_new {
                api.lose_next_reply();
                try_to_charge(&db.app, "7", refusals, &api).await.unwrap_err();
            }
            join_all(messages.iter().map(async |&count| try_to_charge(&db.app, "7", count, &api).await.unwrap())).await;
            assert_eq!(api.charges().len(), charges);
        }
        assert_eq!(db.count("orders WHERE refusals = 1 AND charge = 'ch_2'").await, 1);
    }
}
