//! The repair of a handler whose payment provider does not know its key, after a rename or because it has forgotten it.

use std::cell::RefCell;
use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, deliver};
use sqlx::{AssertSqlSafe, Executor as _, Row as _};

use super::listings::store_claim;
use super::{NEW, OLD};
use crate::harness::fixture::{Fixture, recipe};

#[derive(Clone, Copy, PartialEq)]
enum AfterCharge {
    Succeeds,
    Fails,
}

struct Shop {
    db: Fixture,
    /// The provider's records: the order of each charge, by its idempotency key.
    charges: RefCell<BTreeMap<String, i64>>,
}

impl Shop {
    async fn send(&self, consumer: &'static str, order: i64, after_charge: AfterCharge) -> sqlx::Result<()> {
        let claim = Claim::new(consumer, order)?;
        let delivery = deliver(&self.db.app, &claim, async |tx| {
            self.charges.borrow_mut().insert(claim.idempotency_key("charge"), order);
            if after_charge == AfterCharge::Fails {
                return Err(sqlx::Error::RowNotFound);
            }
            sqlx::query("INSERT INTO payments (account, cents) VALUES ($1, 1)").bind(order).execute(&mut **tx).await
        });
        delivery.await.map(drop)
    }

    /// Counts an order's charges and its rows.
    async fn effects(&self, order: i64) -> (usize, i64) {
        let charges = self.charges.borrow().values().filter(|charged| **charged == order).count();
        (charges, self.db.count(&format!("payments WHERE account = {order}")).await)
    }

    /// The provider keeps the charges, but takes a request with one of their keys for a new one.
    fn forget_keys(&self) {
        let charges = self.charges.take().into_iter().map(|(key, order)| (format!("forgotten {key}"), order));
        self.charges.replace(charges.collect());
    }

    async fn settle(&self, order: i64) {
        store_claim(&self.db.app, Claim::new(NEW, order).unwrap()).await.unwrap();
        self.charges.borrow_mut().retain(|_, charged| *charged != order);
        self.charges.borrow_mut().insert(format!("by hand {order}"), order);
        self.db.execute(&format!("DELETE FROM payments WHERE account = {order}")).await;
        self.db.execute(&format!("INSERT INTO payments (account, cents) VALUES ({order}, 1)")).await;
    }
}

#[tokio::test]
async fn the_providers_records_show_the_charges_that_the_query_misses() {
    use AfterCharge::{Fails, Succeeds};

    // There is an order for each combination of what can happen under the two names.
    let runs = [None, Some(Fails), Some(Succeeds)];
    let histories = runs.into_iter().flat_map(|old| runs.map(|new| [(OLD, old), (NEW, new)]));
    let orders = 0..9;
    let shop = Shop { db: Fixture::new().await, charges: RefCell::default() };
    for (order, history) in orders.clone().zip(histories) {
        for (consumer, run) in history {
            let Some(run) = run else { continue };
            assert_eq!(shop.send(consumer, order, run).await.is_ok(), run == Succeeds);
        }
    }

    shop.db.execute(&recipe("runbook", "A handler was renamed", 0)).await;
    let doubled = shop.db.app.fetch_all(AssertSqlSafe(recipe("runbook", "A handler was renamed", 2))).await.unwrap();
    assert_eq!(doubled.iter().map(|row| row.get(0)).collect::<Vec<&str>>(), ["8"]);
    shop.db.execute("DELETE FROM payments WHERE id = (SELECT max(id) FROM payments WHERE account = 8)").await;

    let mut settled = Vec::new();
    for order in orders.clone() {
        let (charges, rows) = shop.effects(order).await;
        if charges == 2 || (charges == 1 && rows == 0) {
            shop.settle(order).await;
            settled.push(order);
        }
    }
    assert_eq!(settled, [1, 3, 4, 5, 7, 8]);

    for order in orders {
        try_join_all((0..8).map(|_| shop.send(NEW, order, Succeeds))).await.unwrap();
        assert_eq!(shop.effects(order).await, (1, 1), "order {order}");
    }
}

#[tokio::test]
async fn a_dead_letter_whose_key_the_provider_has_forgotten_is_charged_again_unless_it_is_settled() {
    let shop = Shop { db: Fixture::new().await, charges: RefCell::default() };
    for (order, is_settled, charges) in [(1, false, 2), (2, true, 1)] {
        shop.send(NEW, order, AfterCharge::Fails).await.unwrap_err();
        shop.forget_keys();
        if is_settled {
            shop.settle(order).await;
        }
        shop.send(NEW, order, AfterCharge::Succeeds).await.unwrap();
        assert_eq!(shop.effects(order).await, (charges, 1));
    }
}
