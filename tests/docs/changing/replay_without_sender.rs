//! Each piece of advice in the error of `replay_without_sender`, with two clients.

use idempotent_runtime::Outcome::{self, Processed, Replayed};
use idempotent_runtime::{Claim, idempotent, replay, replay_batch};
use sqlx::PgTransaction;

use super::Recipes;
use crate::adopting::imports;
use crate::harness::fixture::Fixture;

const ACME: i64 = 1;
const GLOBEX: i64 = 2;

/// Returns the receipt, which is the id of the invoice.
async fn invoice(tx: &mut PgTransaction<'_>, account: i64, key: &str) -> sqlx::Result<i64> {
    let insert = "INSERT INTO invoices (tenant, order_id) VALUES ($1::text, $2) RETURNING id";
    sqlx::query_scalar(insert).bind(account).bind(key).fetch_one(&mut **tx).await
}

#[idempotent(consumer = "clients.order", key = "{key}", sender = "{account}", replay)]
async fn with_sender(tx: &mut PgTransaction<'_>, account: i64, key: &str) -> sqlx::Result<i64> {
    invoice(tx, account, key).await
}

/// The deployed version of that handler, with the `allow`.
async fn without_sender(db: &Fixture, account: i64, key: &str) -> Outcome<i64> {
    let claim = Claim::new("clients.order", key).unwrap().allow_replay_without_sender();
    replay(&db.app, &claim, async |tx| invoice(tx, account, key).await).await.unwrap()
}

#[idempotent(key = "{account}:{key}", replay, allow(replay_without_sender))]
async fn account_in_key(tx: &mut PgTransaction<'_>, account: i64, key: &str) -> sqlx::Result<i64> {
    invoice(tx, account, key).await
}

#[idempotent(key = "{purchase}", replay, allow(replay_without_sender))]
async fn grant_purchase(tx: &mut PgTransaction<'_>, account: i64, purchase: &str) -> sqlx::Result<i64> {
    invoice(tx, account, purchase).await
}

#[tokio::test]
async fn with_the_account_as_sender_or_in_the_key_each_client_gets_its_own_answer() {
    let db = Fixture::new().await;
    for outcome in [Processed, Replayed] {
        assert_eq!(with_sender(&db.app, ACME, "order-1").await.unwrap(), outcome(1));
        assert_eq!(with_sender(&db.app, GLOBEX, "order-1").await.unwrap(), outcome(2));
        assert_eq!(account_in_key(&db.app, ACME, "order-1").await.unwrap(), outcome(3));
        assert_eq!(account_in_key(&db.app, GLOBEX, "order-1").await.unwrap(), outcome(4));
    }
}

#[tokio::test]
async fn a_purchase_is_granted_once_and_shown_only_to_the_client_that_passes_the_check() {
    let db = Fixture::new().await;
    let buyer = ACME;
    let redeem = async |account| {
        if account != buyer {
            return None;
        }
        Some(grant_purchase(&db.app, account, "pur_1").await.unwrap())
    };
    assert_eq!(redeem(ACME).await, Some(Processed(1)));
    assert_eq!(redeem(GLOBEX).await, None);
    assert_eq!(redeem(ACME).await, Some(Replayed(1)));

    // The reasons for both halves of the advice.
    assert_eq!(grant_purchase(&db.app, GLOBEX, "pur_1").await.unwrap(), Replayed(1));
    for account in [ACME, GLOBEX] {
        assert!(with_sender(&db.app, account, "pur_2").await.unwrap().is_processed());
    }
}

#[tokio::test]
async fn a_deployed_handler_whose_clients_share_a_key_takes_the_steps_for_a_wrong_key() {
    let db = Fixture::new().await;
    assert_eq!(without_sender(&db, ACME, "order-1").await, Processed(1));
    assert_eq!(without_sender(&db, GLOBEX, "order-2").await, Processed(2));
    assert_eq!(without_sender(&db, GLOBEX, "order-1").await, Replayed(1));

    // The claims are rebuilt.
    db.execute(&Recipes::read().delete_claims.replace("shop.fulfil", "clients.order")).await;
    let history: Vec<(String, String, i64)> =
        sqlx::query_as("SELECT tenant, order_id, id FROM invoices").fetch_all(&db.app).await.unwrap();
    let claims = history.iter().map(|(account, key, _)| Ok(Claim::new("clients.order", key)?.sender(account)));
    replay_batch(&db.app, claims, async |_, index| Ok::<_, sqlx::Error>(history[index].2)).await.unwrap();

    // The request that was skipped is rerun.
    assert_eq!(with_sender(&db.app, GLOBEX, "order-1").await.unwrap(), Processed(3));
    for (account, key, receipt) in [(ACME, "order-1", 1), (GLOBEX, "order-2", 2), (GLOBEX, "order-1", 3)] {
        assert_eq!(with_sender(&db.app, account, key).await.unwrap(), Replayed(receipt));
    }
    assert_eq!(db.count("invoices").await, 3);
}

#[tokio::test]
async fn a_deployed_handler_with_one_client_so_far_moves_its_claims_before_the_second() {
    let db = Fixture::new().await;
    assert_eq!(without_sender(&db, ACME, "order-1").await, Processed(1));
    db.execute(&Recipes::read().replace_sender.replace("shop.fulfil", "clients.order").replace("acme", "1")).await;
    assert_eq!(with_sender(&db.app, ACME, "order-1").await.unwrap(), Replayed(1));
    assert_eq!(with_sender(&db.app, GLOBEX, "order-1").await.unwrap(), Processed(2));
}

#[tokio::test]
async fn a_sender_without_braces_with_replay() {
    for accounts in [[1, 2, 1, 2], [2, 1, 2, 1]] {
        let db = imports::database().await;
        let old_version = async |account: i64| {
            let claim = Claim::new("shop.pay", "k").unwrap().sender("account");
            let pay = async |tx: &mut PgTransaction<'_>| imports::pay_and_save(tx, account, "k").await;
            replay(&db.app, &claim, pay).await.unwrap().value().unwrap()
        };
        let first = old_version(1).await;
        assert_eq!(old_version(2).await, first);

        db.execute(&Recipes::read().delete_claims.replace("shop.fulfil", "shop.pay")).await;
        imports::responses(&db.app).await;
        for account in accounts {
            assert_eq!(imports::pay(&db.app, account, "k").await == first, account == 1);
        }
        assert_eq!((db.count("payments WHERE account = 1").await, db.count("payments").await), (1, 2));
    }
}
