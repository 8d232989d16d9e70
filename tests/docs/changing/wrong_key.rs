//! The steps for correcting a wrong key, with the imports of the adoption page.

use std::collections::VecDeque;

use idempotent_runtime::{Claim, Error, Outcome, Template, deliver, join, replay};
use sqlx::{AssertSqlSafe, Executor as _, PgTransaction};

use super::{Recipes, assert_expired, days_ago};
use crate::adopting::imports;
use crate::harness::fixture::{Fixture, recipe};

const ORDERS: [i64; 8] = [1, 2, 3, 4, 5, 6, 7, 8];

fn claim(key: &dyn idempotent_runtime::KeyPart) -> Claim {
    let key = Template::new("order-{id}", &[key]).unwrap();
    Claim::new("shop.fulfil", key).unwrap().sender("storefront")
}

/// Makes the order the message with that number of entity 7.
fn numbered(claim: Claim, order: i64) -> Claim {
    claim.sequence(7, order).consecutive_from(1)
}

async fn fulfil(db: &Fixture, claim: Claim, order: i64) -> sqlx::Result<Outcome<()>> {
    let insert = sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(order);
    deliver(&db.app, &claim, async |tx| insert.execute(&mut **tx).await.map(drop)).await
}

async fn effects(db: &Fixture) -> Vec<i64> {
    sqlx::query_scalar("SELECT cents FROM payments ORDER BY cents").fetch_all(&db.app).await.unwrap()
}

/// Steps 3 and 4.
async fn replace_claims(db: &Fixture) {
    db.execute(&Recipes::read().delete_claims).await;
    db.execute("INSERT INTO processed_orders SELECT cents FROM payments").await;
    imports::ids(&db.app).await;
}

/// Returns every order twice.
fn redeliveries(is_reversed: bool) -> Vec<i64> {
    let mut orders = [ORDERS, ORDERS].concat();
    if is_reversed {
        orders.reverse();
    }
    orders
}

/// The old key is the customer's number, which also equals the corrected key of an order that was skipped.
fn customer(order: i64) -> i64 {
    [5, 6, 5, 7, 6, 5, 8, 8][usize::try_from(order).unwrap() - 1]
}

#[tokio::test]
async fn a_key_that_was_not_unique() {
    for is_reversed in [false, true] {
        let db = Fixture::new().await;
        for order in ORDERS {
            fulfil(&db, claim(&customer(order)), order).await.unwrap();
        }
        assert_eq!(effects(&db).await, [1, 2, 4, 7]);

        replace_claims(&db).await;
        for order in redeliveries(is_reversed) {
            fulfil(&db, claim(&order), order).await.unwrap();
        }
        assert_eq!(effects(&db).await, ORDERS);
    }
}

#[tokio::test]
async fn a_key_that_was_not_unique_with_consecutive_from() {
    for is_reversed in [false, true] {
        let db = Fixture::new().await;
        for order in ORDERS {
            fulfil(&db, numbered(claim(&customer(order)), order), order).await.unwrap();
        }
        assert_eq!(effects(&db).await, [1, 2, 4, 7]);

        replace_claims(&db).await;
        db.execute(&Recipes::read().move_back).await;
        // The queue brings back a message that came too early.
        let mut queue = VecDeque::from(redeliveries(is_reversed));
        let mut deliveries = 0;
        while let Some(order) = queue.pop_front() {
            if let Err(error) = fulfil(&db, numbered(claim(&order), order), order).await {
                assert!(matches!(Error::find(&error), Some(Error::SequenceGap { .. })), "{error}");
                queue.push_back(order);
            }
            deliveries += 1;
            assert!(deliveries < 200, "the entity is blocked");
        }
        assert_eq!(effects(&db).await, ORDERS);
        assert!(fulfil(&db, numbered(claim(&9), 9), 9).await.unwrap().is_processed());
    }
}

#[tokio::test]
async fn undone_messages_run_again_behind_one_that_has_expired() {
    let db = Fixture::new().await;
    for order in ORDERS {
        fulfil(&db, numbered(claim(&customer(order)), order), order).await.unwrap();
    }
    db.execute("DELETE FROM payments WHERE cents > 3").await;
    replace_claims(&db).await;
    db.execute(&Recipes::read().move_back).await;

    assert_expired(fulfil(&db, numbered(claim(&3), 3).retention(super::WEEK).occurred_at(days_ago(365)), 3).await);
    db.execute("INSERT INTO payments (cents) VALUES (3)").await;
    let error = fulfil(&db, numbered(claim(&4), 4), 4).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::SequenceGap { .. })), "{error}");

    let skip = recipe("operating", "An entity is blocked", 1)
        .replace("'ledger.book' AND sender = ''", "'shop.fulfil' AND sender = 'storefront'")
        .replace("number = 5", "number = 3")
        .replace("number = 4", "number = 2");
    db.execute(&skip).await;
    for order in redeliveries(false) {
        fulfil(&db, numbered(claim(&order), order), order).await.unwrap();
    }
    assert_eq!(effects(&db).await, ORDERS);
}

/// Like [`fulfil`] with a `sequence`, and calls a `join` handler that has a right key and a `sequence` of its own.
async fn fulfil_and_invoice(db: &Fixture, key: i64, order: i64) {
    invoice_within(db, claim(&key).sequence(7, order), order).await;
}

async fn invoice_within(db: &Fixture, outer: Claim, order: i64) {
    let inner = Claim::new("shop.invoice", format!("evt_{order}")).unwrap().sender("storefront").sequence(7, order);
    let body = async |tx: &mut PgTransaction<'_>| {
        let invoice = sqlx::query("INSERT INTO invoices (order_id) VALUES ($1::text)").bind(order);
        join(tx, &inner, async |tx| invoice.execute(&mut **tx).await.map(drop)).await?;
        sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(order).execute(&mut **tx).await.map(drop)
    };
    deliver(&db.app, &outer, body).await.unwrap();
}

async fn invoices(db: &Fixture) -> Vec<i64> {
    sqlx::query_scalar("SELECT order_id::bigint FROM invoices ORDER BY id").fetch_all(&db.app).await.unwrap()
}

/// Step 1 for the orders from 5 to `last`, with the positions of `consumers`. Returns `false` if it had to roll back.
async fn undo_later_orders(db: &Fixture, last: i64, consumers: &[&str]) -> bool {
    let recipes = Recipes::read();
    let mut tx = db.app.begin().await.unwrap();
    let undo = format!(
        "DELETE FROM payments WHERE cents BETWEEN 5 AND {last};
         DELETE FROM invoices WHERE order_id::bigint BETWEEN 5 AND {last}"
    );
    tx.execute(AssertSqlSafe(undo)).await.unwrap();
    tx.execute(AssertSqlSafe(recipes.delete_joined_claims)).await.unwrap();
    for consumer in consumers {
        let move_back = recipes.move_before_skipped.replace("shop.invoice", consumer);
        let move_back = move_back.replace("number = 6", &format!("number = {last}"));
        if tx.execute(AssertSqlSafe(move_back)).await.unwrap().rows_affected() == 0 {
            tx.rollback().await.unwrap();
            return false;
        }
    }
    tx.commit().await.unwrap();
    true
}

#[tokio::test]
async fn messages_after_a_skipped_one_run_again_with_their_join_handler() {
    let db = Fixture::new().await;
    for (key, order) in [(3, 3), (3, 4), (5, 5)] {
        fulfil_and_invoice(&db, key, order).await;
    }
    assert_eq!(effects(&db).await, [3, 5]);

    assert!(undo_later_orders(&db, 5, &["shop.invoice", "shop.fulfil"]).await);

    replace_claims(&db).await;
    for order in [4, 5, 3, 4, 5] {
        fulfil_and_invoice(&db, order, order).await;
    }
    assert_eq!(effects(&db).await, [3, 4, 5]);
    assert_eq!(invoices(&db).await, [3, 4, 5]);
}

#[tokio::test]
async fn several_messages_after_a_skipped_one_run_again_in_order() {
    let db = Fixture::new().await;
    for (key, order) in [(3, 3), (3, 4), (5, 5), (6, 6), (3, 4), (5, 5)] {
        fulfil_and_invoice(&db, key, order).await;
    }
    assert_eq!(effects(&db).await, [3, 5, 6]);

    // Order 5 cannot be undone without order 6.
    let consumers = ["shop.invoice", "shop.fulfil"];
    assert!(!undo_later_orders(&db, 5, &consumers).await);
    assert_eq!(effects(&db).await, [3, 5, 6]);

    assert!(undo_later_orders(&db, 6, &consumers).await);
    replace_claims(&db).await;
    for order in [3, 4, 4, 5, 3, 6, 7, 4, 5, 6] {
        fulfil_and_invoice(&db, order, order).await;
    }
    assert_eq!(effects(&db).await, [3, 4, 5, 6, 7]);
    assert_eq!(invoices(&db).await, [3, 4, 5, 6, 7]);
}

/// Order 7 is skipped too, and moves the handler's own position past the orders that ran.
#[tokio::test]
async fn with_consecutive_from_step_6_moves_the_handlers_own_position() {
    let db = Fixture::new().await;
    for (key, order) in [(1, 1), (2, 2), (3, 3), (3, 4), (5, 5), (6, 6), (6, 7), (5, 5)] {
        invoice_within(&db, numbered(claim(&key), order), order).await;
    }
    assert_eq!(effects(&db).await, [1, 2, 3, 5, 6]);

    assert!(undo_later_orders(&db, 6, &["shop.invoice"]).await);
    replace_claims(&db).await;
    db.execute(&Recipes::read().move_back.replace("3 - 1", "4 - 1")).await;
    for order in redeliveries(false) {
        invoice_within(&db, numbered(claim(&order), order), order).await;
    }
    assert_eq!(effects(&db).await, ORDERS);
    assert_eq!(invoices(&db).await, ORDERS);
}

/// Why step 1 has a statement of its own.
#[tokio::test]
async fn the_runbooks_statement_for_one_message_changes_no_row_for_a_second() {
    let db = Fixture::new().await;
    for (key, order) in [(3, 3), (3, 4), (5, 5), (6, 6)] {
        fulfil_and_invoice(&db, key, order).await;
    }
    let [move_back, _] = crate::operating::runbook::rerun::statements();
    let move_back = move_back
        .replace("number - 1", "3")
        .replace("billing.grant_credit", "shop.fulfil")
        .replace("stripe", "storefront")
        .replace("order-7", "7");
    for (order, rows) in [(5, 0), (6, 1), (5, 0)] {
        let statement = move_back.replace("number = 5", &format!("number = {order}"));
        assert_eq!(db.app.execute(AssertSqlSafe(statement)).await.unwrap().rows_affected(), rows, "{order}");
    }
}

#[tokio::test]
async fn a_key_that_differed_on_each_redelivery() {
    for is_reversed in [false, true] {
        let db = Fixture::new().await;
        for (delivery, order) in (1..).zip([1, 2, 2, 3, 4, 1]) {
            fulfil(&db, claim(&delivery), order).await.unwrap();
        }
        assert_eq!(effects(&db).await, [1, 1, 2, 2, 3, 4]);

        db.execute("DELETE FROM payments WHERE id NOT IN (SELECT min(id) FROM payments GROUP BY cents)").await;
        replace_claims(&db).await;
        for order in redeliveries(is_reversed) {
            fulfil(&db, claim(&order), order).await.unwrap();
        }
        assert_eq!(effects(&db).await, ORDERS);
    }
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
