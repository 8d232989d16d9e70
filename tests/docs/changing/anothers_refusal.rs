//! The example of "Correct a wrong key", in which an order's payments have shared a key at the provider too.
//!
//! The handler that charges has the wrong key. The `join` handler inside it, which writes a receipt, has the right one.

use std::collections::BTreeMap;
use std::sync::Mutex;

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Outcome, deliver, join};
use sqlx::{AssertSqlSafe, Executor as _, PgTransaction};

use crate::harness::fixture::{Fixture, recipe};
use crate::runbook::listings::{Repair, store_claim};

const CHARGE: &str = "shop.fulfil";
const RECEIPT: &str = "shop.receipt";

#[derive(Clone, Copy)]
struct Payment {
    id: &'static str,
    order: i64,
    /// What the provider answers to this payment's own request.
    answer: &'static str,
}

const BOOKED: Payment = Payment { id: "a", order: 7, answer: "charged" };
const SKIPPED: Payment = Payment { id: "b", order: 7, answer: "charged" };
const DECLINED: Payment = Payment { id: "c", order: 8, answer: "declined" };
/// Its delivery fails after the provider has declined it.
const INTERRUPTED: Payment = Payment { id: "d", order: 9, answer: "declined" };
const GOT_ANOTHERS_REFUSAL: Payment = Payment { id: "e", order: 9, answer: "charged" };
const PAYMENTS: [Payment; 5] = [BOOKED, SKIPPED, DECLINED, INTERRUPTED, GOT_ANOTHERS_REFUSAL];

#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    ImportEveryRefusal,
    KeepInnerClaim,
    SettleOuterHandlerOnly,
}

struct Shop {
    db: Fixture,
    /// The provider's records: the first request under each key.
    requests: Mutex<BTreeMap<String, Payment>>,
}

fn claim(consumer: &'static str, payment: Payment) -> Claim {
    Claim::new(consumer, payment.id).unwrap()
}

fn old_claim(payment: Payment) -> Claim {
    Claim::new(CHARGE, payment.order).unwrap()
}

fn insert_effect(payment: Payment, effect: &str) -> String {
    format!("INSERT INTO effects VALUES ('{}', '{effect}')", payment.id)
}

async fn write_receipt(tx: &mut PgTransaction<'_>, payment: Payment) -> sqlx::Result<Outcome<()>> {
    let insert = AssertSqlSafe(insert_effect(payment, "receipt"));
    join(tx, &claim(RECEIPT, payment), async |tx| tx.execute(insert).await.map(drop)).await
}

impl Shop {
    async fn with_wrong_key() -> Self {
        let shop = Self { db: Fixture::new().await, requests: Mutex::default() };
        shop.db.execute("CREATE TABLE effects (payment text, effect text); GRANT ALL ON effects TO app").await;
        shop.ask_provider(old_claim(INTERRUPTED).idempotency_key("charge"), INTERRUPTED);
        for payment in [BOOKED, SKIPPED, DECLINED, GOT_ANOTHERS_REFUSAL] {
            shop.send(payment, &old_claim(payment), "charge").await;
        }
        shop
    }

    fn ask_provider(&self, key: String, payment: Payment) -> &'static str {
        self.requests.lock().unwrap().entry(key).or_insert(payment).answer
    }

    /// Delivers overlapping copies.
    async fn send(&self, payment: Payment, claim: &Claim, purpose: &str) {
        let body = async |tx: &mut PgTransaction<'_>| {
            let answer = self.ask_provider(claim.idempotency_key(purpose), payment);
            tx.execute(AssertSqlSafe(insert_effect(payment, answer))).await?;
            write_receipt(tx, payment).await
        };
        try_join_all((0..4).map(|_| deliver(&self.db.app, claim, body))).await.unwrap();
    }

    async fn send_to_new_version(&self, payment: Payment) {
        self.send(payment, &claim(CHARGE, payment), "charge-v2").await;
    }

    async fn store_claims(&self, payment: Payment, consumers: &[&'static str]) {
        for &consumer in consumers {
            store_claim(&self.db.app, claim(consumer, payment)).await.unwrap();
        }
    }

    /// Undoes all that the payment wrote, but deletes only the claims of `consumers`.
    async fn rerun(&self, payment: Payment, consumers: &[&'static str]) {
        self.store_claims(payment, &[CHARGE, RECEIPT]).await;
        let mut repair = Repair::begin(&self.db.app).await;
        for consumer in consumers {
            repair.delete_claim(consumer, &claim(consumer, payment)).await.unwrap();
        }
        repair.execute(&format!("DELETE FROM effects WHERE payment = '{}'", payment.id)).await;
        repair.commit().await;
        self.send_to_new_version(payment).await;
    }

    async fn correct_key(&self, mistake: Option<Mistake>) {
        let both = &[CHARGE, RECEIPT][..];
        let both_unless = |outer_only| if mistake == Some(outer_only) { &[CHARGE][..] } else { both };
        self.db.execute(&recipe("changing", "Rebuild the rows", 0)).await;
        self.store_claims(BOOKED, both).await;
        self.store_claims(DECLINED, both).await;

        self.store_claims(INTERRUPTED, both_unless(Mistake::SettleOuterHandlerOnly)).await;
        for effect in [INTERRUPTED.answer, "receipt"] {
            self.db.execute(&insert_effect(INTERRUPTED, effect)).await;
        }

        if mistake == Some(Mistake::ImportEveryRefusal) {
            self.store_claims(GOT_ANOTHERS_REFUSAL, both).await;
        } else {
            self.rerun(GOT_ANOTHERS_REFUSAL, both_unless(Mistake::KeepInnerClaim)).await;
        }
        self.rerun(SKIPPED, both).await;
    }

    /// Repeats each payment, also for another caller of the `join` handler.
    async fn redeliver_all(&self) {
        for payment in PAYMENTS {
            self.send_to_new_version(payment).await;
            let mut tx = self.db.app.begin().await.unwrap();
            write_receipt(&mut tx, payment).await.unwrap();
            tx.commit().await.unwrap();
        }
    }

    /// Describes each payment that does not have one request of its own, its answer, and one receipt.
    async fn faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        for Payment { id, answer, .. } in PAYMENTS {
            let select = sqlx::query_scalar("SELECT effect FROM effects WHERE payment = $1 ORDER BY 1").bind(id);
            let effects: Vec<String> = select.fetch_all(&self.db.app).await.unwrap();
            let requests = self.requests.lock().unwrap().values().filter(|payment| payment.id == id).count();
            if requests != 1 || effects != [answer, "receipt"] {
                faults.push(format!("{id}: {requests} requests, {}", effects.join(" ")));
            }
        }
        faults
    }
}

async fn faults_after(mistake: Option<Mistake>) -> Vec<String> {
    let shop = Shop::with_wrong_key().await;
    shop.correct_key(mistake).await;
    shop.redeliver_all().await;
    shop.faults().await
}

#[tokio::test]
async fn each_payment_ends_with_the_answer_to_its_own_request() {
    assert_eq!(faults_after(None).await, [""; 0]);
}

#[tokio::test]
async fn importing_anothers_refusal_loses_the_payment() {
    assert_eq!(faults_after(Some(Mistake::ImportEveryRefusal)).await, ["e: 0 requests, declined receipt"]);
}

#[tokio::test]
async fn a_rerun_payment_that_keeps_an_inner_claim_loses_that_effect() {
    assert_eq!(faults_after(Some(Mistake::KeepInnerClaim)).await, ["e: 1 requests, charged"]);
}

#[tokio::test]
async fn a_settled_payment_that_lacks_an_inner_claim_gets_that_effect_twice() {
    assert_eq!(faults_after(Some(Mistake::SettleOuterHandlerOnly)).await, ["d: 1 requests, declined receipt receipt"]);
}
