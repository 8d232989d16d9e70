//! Trying again after the other service has refused, and has stored that answer under the key.

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Template, deliver, idempotent};
use sqlx::PgTransaction;

use super::{DECLINED, PaymentApi, charge_for, charge_order};
use crate::harness::fixture::{Fixture, code_spans, page, recipe};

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

#[idempotent(key = "{order}:{refusals}")]
async fn try_to_charge(
    tx: &mut PgTransaction<'_>,
    #[claim] claim: &Claim,
    order: &str,
    refusals: i32,
    api: &PaymentApi,
) -> anyhow::Result<()> {
    charge_or_count_refusal(tx, claim, order, refusals, api).await
}

async fn charge_or_count_refusal(
    tx: &mut PgTransaction<'_>,
    claim: &Claim,
    order: &str,
    refusals: i32,
    api: &PaymentApi,
) -> anyhow::Result<()> {
    sqlx::query("SELECT 1 FROM orders WHERE id = $1 FOR KEY SHARE").bind(order).fetch_one(&mut **tx).await?;
    // "Stop and convert" gives the new version a new purpose.
    let answer = api.charge(order, &claim.idempotency_key("charge-v2")).await?;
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
    let options = r#"key = "{order}:{refusals}""#;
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

const ORDERS: [&str; 5] = ["paid", "refused", "unanswered", "unanswered refusal", "waiting"];

/// Runs the page's `charge_order` for each order but the last, and adds the column for the new key.
async fn deployed_service() -> (Fixture, PaymentApi) {
    let (db, api) = (Fixture::new().await, PaymentApi::default());
    for order in ORDERS {
        db.execute(&format!("INSERT INTO orders (id) VALUES ('{order}')")).await;
    }
    charge_order(&db.app, "paid", &api).await.unwrap();
    api.decline_next_request();
    charge_order(&db.app, "refused", &api).await.unwrap();
    api.lose_next_reply();
    charge_order(&db.app, "unanswered", &api).await.unwrap_err();
    api.decline_next_request();
    api.lose_next_reply();
    charge_order(&db.app, "unanswered refusal", &api).await.unwrap_err();

    db.execute("ALTER TABLE orders ADD refusals int NOT NULL DEFAULT 0").await;
    (db, api)
}

/// The claim of `charge_order` with its new key. The attribute cannot make it, because the old version has the name.
fn new_claim(order: &str, refusals: i32) -> Claim {
    let key = Template::new("{order}:{refusals}", &[&order, &refusals]).unwrap();
    Claim::new("tests-docs.charge_order", key).unwrap()
}

/// Redelivers each old message and sends a try with each order's count, four times each and all at once.
/// Returns the orders that have been charged.
async fn send_traffic(db: &Fixture, api: &PaymentApi) -> Vec<String> {
    let select = sqlx::query_as("SELECT id, refusals FROM orders");
    let mut messages: Vec<(String, i32)> = select.fetch_all(&db.app).await.unwrap();
    messages.extend(ORDERS.map(|order| (order.to_owned(), 0)));
    join_all(messages.iter().flat_map(|message| [message; 4]).map(async |(order, refusals)| {
        let claim = new_claim(order, *refusals);
        let delivery =
            deliver(&db.app, &claim, async |tx| charge_or_count_refusal(tx, &claim, order, *refusals, api).await);
        delivery.await.unwrap();
    }))
    .await;

    let mut charges = api.charges();
    charges.sort();
    charges
}

#[tokio::test]
async fn stopping_and_converting_takes_a_deployed_handler_to_the_new_key() {
    let (db, api) = deployed_service().await;
    let store_claim = async |order: &str| {
        let outcome = deliver(&db.app, &new_claim(order, 0), async |_| Ok::<_, sqlx::Error>(())).await;
        assert!(outcome.unwrap().is_processed());
    };

    // Rebuild the claims, also that of the refusal.
    db.execute(&recipe("changing", "Rebuild the rows", 0).replace("shop.fulfil", "tests-docs.charge_order")).await;
    let select = sqlx::query_scalar("SELECT id FROM orders WHERE charge IS NOT NULL");
    let answered: Vec<String> = select.fetch_all(&db.app).await.unwrap();
    for order in answered {
        store_claim(&order).await;
    }

    // Settle the failed messages, by the answers that the other service has on record.
    for order in ["unanswered", "unanswered refusal"] {
        store_claim(order).await;
        let key = Claim::new("tests-docs.charge_order", order).unwrap().idempotency_key("charge");
        let answer = api.by_key.lock().unwrap()[&key].answer.clone();
        db.execute(&format!("UPDATE orders SET charge = '{answer}' WHERE id = '{order}'")).await;
    }

    // Old messages count 0, so a refused order's next try counts 1.
    db.execute(&format!("UPDATE orders SET refusals = 1, charge = NULL WHERE charge = '{DECLINED}'")).await;

    for _ in 0..2 {
        assert_eq!(send_traffic(&db, &api).await, ORDERS);
        assert_eq!(db.count("orders WHERE charge LIKE 'ch_%'").await, 5);
    }
}

#[tokio::test]
async fn without_those_steps_the_new_key_charges_paid_orders_again() {
    let (db, api) = deployed_service().await;
    let expected = ["paid", "paid", "refused", "unanswered", "unanswered", "unanswered refusal", "waiting"];
    assert_eq!(send_traffic(&db, &api).await, expected);
}
