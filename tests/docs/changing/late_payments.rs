//! The steps for taking payments out of a sequence.
//!
//! One order's updates and payments share a numbering. A payment charges a card in another service, and is then booked.

use std::cell::RefCell;
use std::collections::HashMap;
use std::future::pending;
use std::time::Duration;

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Error, Outcome, Template, deliver};
use servers::eventually;
use sqlx::{PgExecutor, PgTransaction};

use super::{COPIES, PROCESSED, claim, run};
use crate::adopting::imports;
use crate::harness::fixture::Fixture;

// The payments' numbers, in the order of their arrival. The updates 5 and 10 arrive between them.
const BOOKED: i64 = 1;
/// Booked, but the service has deleted its row since.
const DELETED: i64 = 2;
/// Refused with `Ok`, for good.
const REFUSED: i64 = 3;
/// Failed after its charge. Its retry came after update 5.
const FAILED: i64 = 4;
/// First arrived after update 10.
const LATE: i64 = 6;
/// Booked, but not acknowledged before the stop.
const WAITING: i64 = 11;
/// The stop interrupted it after its charge.
const INTERRUPTED: i64 = 12;
const PAYMENTS: [i64; 7] = [BOOKED, DELETED, REFUSED, FAILED, LATE, WAITING, INTERRUPTED];

fn old_handler(number: i64) -> Claim {
    Claim::in_sequence("shop.orders", "order-7", number).unwrap()
}

/// Returns a claim of the handler for which the adoption page imports ids.
fn new_handler(number: i64) -> Claim {
    claim("shop.fulfil", Template::new("order-{id}", &[&number]).unwrap()).sender("storefront")
}

#[derive(Clone, Copy, PartialEq)]
enum Body {
    Works,
    Refuses,
    FailsAfterCharge,
    HangsAfterCharge,
}

/// A departure from the steps.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    ImportNothing,
    DoNotImport(i64),
    ImportSkipped,
    DoNotSettle(i64),
    RunWaitingPayment,
}

struct Shop {
    db: Fixture,
    /// The payment that the other service has charged under each idempotency key.
    charges: RefCell<HashMap<String, i64>>,
}

impl Shop {
    async fn pay(&self, handler: fn(i64) -> Claim, number: i64, body: Body) -> sqlx::Result<Outcome<()>> {
        let claim = handler(number);
        deliver(&self.db.app, &claim, async |tx: &mut PgTransaction<'_>| {
            if body == Body::Refuses {
                return Ok(());
            }
            self.charges.borrow_mut().insert(claim.idempotency_key("charge"), number);
            match body {
                Body::FailsAfterCharge => Err(sqlx::Error::RowNotFound),
                Body::HangsAfterCharge => pending().await,
                _ => book(&mut **tx, number).await,
            }
        })
        .await
    }

    /// Delivers overlapping copies of each payment, all at once, and returns their outcomes.
    async fn send(&self, handler: fn(i64) -> Claim, numbers: &[i64]) -> Vec<Outcome<()>> {
        let copies = numbers.iter().flat_map(|&number| [number; COPIES]);
        try_join_all(copies.map(|number| self.pay(handler, number, Body::Works))).await.unwrap()
    }

    /// Returns how often a payment has been charged, and how many rows it has.
    async fn effects(&self, number: i64) -> (usize, i64) {
        let charges = self.charges.borrow().values().filter(|&&charged| charged == number).count();
        (charges, self.db.count(&format!("payments WHERE cents = {number}")).await)
    }

    /// Runs the old version, up to the stop of step 1.
    async fn with_history() -> Self {
        let shop = Self { db: Fixture::new().await, charges: RefCell::default() };
        shop.send(old_handler, &[BOOKED]).await;
        shop.send(old_handler, &[DELETED]).await;
        shop.db.execute(&format!("DELETE FROM payments WHERE cents = {DELETED}")).await;
        assert_eq!(shop.pay(old_handler, REFUSED, Body::Refuses).await.unwrap(), PROCESSED);
        shop.pay(old_handler, FAILED, Body::FailsAfterCharge).await.unwrap_err();
        for (update, payment) in [(5, FAILED), (10, LATE)] {
            assert_eq!(run(&shop.db.app, old_handler(update)).await.unwrap(), PROCESSED);
            assert_eq!(shop.send(old_handler, &[payment]).await, [Outcome::Stale; COPIES]);
        }
        shop.send(old_handler, &[WAITING]).await;
        tokio::select! {
            result = shop.pay(old_handler, INTERRUPTED, Body::HangsAfterCharge) => panic!("{result:?}"),
            () = eventually("the card is charged", async || shop.effects(INTERRUPTED).await.0 == 1) => {}
        }
        shop
    }

    /// Steps 3, 4 and 6. The sender then repeats every payment.
    async fn take_steps(&self, mistake: Option<Mistake>) {
        if mistake == Some(Mistake::RunWaitingPayment) {
            self.send(new_handler, &[WAITING]).await;
        }
        for number in [FAILED, INTERRUPTED] {
            if mistake != Some(Mistake::DoNotSettle(number)) {
                book(&self.db.app, number).await.unwrap();
                run(&self.db.app, new_handler(number).retention(Duration::from_hours(36_500 * 24))).await.unwrap();
            }
        }

        let booked = sqlx::query_scalar("SELECT DISTINCT cents FROM payments").fetch_all(&self.db.app).await.unwrap();
        let mut imported: Vec<i64> = [booked, vec![DELETED, REFUSED]].concat();
        match mistake {
            Some(Mistake::ImportNothing) => imported.clear(),
            Some(Mistake::DoNotImport(left_out)) => imported.retain(|&number| number != left_out),
            Some(Mistake::ImportSkipped) => imported.push(LATE),
            _ => {}
        }
        let insert = sqlx::query("INSERT INTO processed_orders SELECT unnest($1)::text");
        insert.bind(imported).execute(&self.db.app).await.unwrap();
        imports::ids(&self.db.app).await;

        self.send(new_handler, &PAYMENTS).await;
    }
}

async fn book(db: impl PgExecutor<'_>, number: i64) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(number).execute(db).await.map(drop)
}

#[tokio::test]
async fn each_payment_takes_effect_once_and_the_updates_stay_in_order() {
    let shop = Shop::with_history().await;
    assert_eq!(shop.effects(LATE).await, (0, 0));

    shop.take_steps(None).await;

    for number in [BOOKED, FAILED, LATE, WAITING, INTERRUPTED] {
        assert_eq!(shop.effects(number).await, (1, 1), "{number}");
    }
    assert_eq!(shop.effects(DELETED).await, (1, 0));
    assert_eq!(shop.effects(REFUSED).await, (0, 0));

    for (update, expected) in [(5, Outcome::Stale), (10, Outcome::Stale), (20, PROCESSED), (15, Outcome::Stale)] {
        assert_eq!(run(&shop.db.app, old_handler(update)).await.unwrap(), expected, "{update}");
    }
    shop.send(new_handler, &[13]).await;
    assert_eq!(shop.effects(13).await, (1, 1), "a new payment that is late");
}

#[tokio::test]
async fn each_departure_from_the_steps_repeats_or_loses_a_payment() {
    for (mistake, number, effects) in [
        (Mistake::ImportNothing, BOOKED, (2, 2)),
        (Mistake::DoNotImport(DELETED), DELETED, (2, 1)),
        (Mistake::DoNotImport(REFUSED), REFUSED, (1, 1)),
        (Mistake::ImportSkipped, LATE, (0, 0)),
        (Mistake::DoNotSettle(FAILED), FAILED, (2, 1)),
        (Mistake::DoNotSettle(INTERRUPTED), INTERRUPTED, (2, 1)),
        (Mistake::RunWaitingPayment, WAITING, (2, 2)),
    ] {
        let shop = Shop::with_history().await;
        shop.take_steps(Some(mistake)).await;
        assert_eq!(shop.effects(number).await, effects, "{mistake:?}");
    }
}

#[tokio::test]
async fn after_step_3_the_old_version_repeats_a_settled_payment() {
    let shop = Shop::with_history().await;
    shop.take_steps(None).await;

    shop.send(old_handler, &[INTERRUPTED]).await;
    assert_eq!(shop.effects(INTERRUPTED).await, (1, 2));
}

#[tokio::test]
async fn an_imported_payment_is_skipped_only_for_the_retention() {
    // The import's retention is 30 days.
    for (days, effects) in [(29, (1, 1)), (31, (2, 2))] {
        let shop = Shop::with_history().await;
        shop.take_steps(None).await;

        shop.db.purge_after_days(days).await;
        shop.send(new_handler, &[BOOKED]).await;
        assert_eq!(shop.effects(BOOKED).await, effects, "{days}");
    }
}

/// Step 5. Payment 11 has overtaken update 10, which is the order's newest.
#[tokio::test]
async fn an_overtaken_update_stays_skipped_and_its_repair_is_safe_only_while_the_consumer_is_stopped() {
    for (is_stopped, final_status) in [(true, "delivered"), (false, "shipped")] {
        let shop = Shop { db: Fixture::new().await, charges: RefCell::default() };
        let set_status = |status: &'static str| sqlx::query("UPDATE orders SET status = $1").bind(status);
        let has_status = async |status| shop.db.count(&format!("orders WHERE status = '{status}'")).await == 1;
        let update = async |number, status| {
            let claim = old_handler(number);
            let body = async |tx: &mut PgTransaction<'_>| set_status(status).execute(&mut **tx).await.map(drop);
            try_join_all((0..COPIES).map(|_| deliver(&shop.db.app, &claim, body))).await.unwrap()
        };
        shop.db.execute("INSERT INTO orders (id) VALUES ('order-7')").await;
        update(5, "packed").await;
        shop.send(old_handler, &[WAITING]).await;
        shop.db.execute("INSERT INTO processed_orders SELECT cents FROM payments").await;
        imports::ids(&shop.db.app).await;

        let repair = async || set_status("shipped").execute(&shop.db.app).await.unwrap();
        if is_stopped {
            repair().await;
        }
        assert_eq!(update(10, "shipped").await, [Outcome::Stale; COPIES]);
        assert_eq!(update(5, "packed").await, [Outcome::Stale; COPIES]);
        assert_eq!(has_status("shipped").await, is_stopped);

        // A running consumer can apply this between the repair's read of the sender's data and its write.
        update(12, "delivered").await;
        if !is_stopped {
            repair().await;
        }
        assert!(has_status(final_status).await, "{final_status}");
        shop.send(new_handler, &[WAITING]).await;
        assert_eq!(shop.effects(WAITING).await, (1, 1));
    }
}

#[tokio::test]
async fn with_consecutive_from_the_updates_stall_without_the_payments() {
    let db = Fixture::new().await;
    assert_eq!(run(&db.app, old_handler(1).consecutive_from(1)).await.unwrap(), PROCESSED);
    assert_eq!(run(&db.app, new_handler(2)).await.unwrap(), PROCESSED);

    let error = run(&db.app, old_handler(3).consecutive_from(1)).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::SequenceGap { .. })), "{error}");
}
