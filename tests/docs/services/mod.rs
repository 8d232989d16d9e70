//! Handlers that pass a key to another service.

mod publish;
mod refill;
mod refusal;

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use futures_util::future::{join_all, try_join_all};
use idempotent_runtime::{deliver, migrate_in};
use servers::eventually;
use sqlx::{Executor as _, PgConnection};
use tokio::sync::RwLock;

use crate::harness::fixture::{Fixture, delete_claim, recipe};

include_page!("services.1");

const DECLINED: &str = "declined";

/// Returns a key's first answer, and refuses another request under that key.
#[derive(Default)]
struct PaymentApi {
    by_key: Mutex<HashMap<String, Charge>>,
    loses_next_reply: AtomicBool,
    declines_next_request: AtomicBool,
    /// Replies wait while a test holds this for writing.
    pause: RwLock<()>,
}

struct Charge {
    request: String,
    answer: String,
}

impl PaymentApi {
    fn losing_its_first_reply() -> Self {
        Self { loses_next_reply: true.into(), ..Self::default() }
    }

    fn lose_next_reply(&self) {
        self.loses_next_reply.store(true, Ordering::Relaxed);
    }

    fn decline_next_request(&self) {
        self.declines_next_request.store(true, Ordering::Relaxed);
    }

    async fn charge(&self, request: &str, key: &str) -> anyhow::Result<String> {
        tokio::task::yield_now().await;
        let reply = self.reply(request, key);
        drop(self.pause.read().await);
        reply
    }

    fn reply(&self, request: &str, key: &str) -> anyhow::Result<String> {
        let mut by_key = self.by_key.lock().unwrap();
        let id = format!("ch_{}", by_key.len() + 1);
        let first = by_key.entry(key.to_owned()).or_insert_with(|| {
            let is_declined = self.declines_next_request.swap(false, Ordering::Relaxed);
            Charge { request: request.to_owned(), answer: if is_declined { DECLINED.to_owned() } else { id } }
        });
        anyhow::ensure!(first.request == request, "the request has changed");
        anyhow::ensure!(!self.loses_next_reply.swap(false, Ordering::Relaxed), "timed out");
        Ok(first.answer.clone())
    }

    /// Returns the request of each charge that was made.
    fn charges(&self) -> Vec<String> {
        let by_key = self.by_key.lock().unwrap();
        by_key.values().filter(|charge| charge.answer != DECLINED).map(|charge| charge.request.clone()).collect()
    }
}

#[tokio::test]
async fn a_retry_sends_the_same_idempotency_key() {
    let db = Fixture::new().await;
    db.execute("INSERT INTO orders (id) VALUES ('7')").await;
    let api = PaymentApi::losing_its_first_reply();
    charge_order(&db.app, "7", &api).await.unwrap_err();
    charge_order(&db.app, "7", &api).await.unwrap();
    db.purge_after_days(36_499).await;
    assert!(charge_order(&db.app, "7", &api).await.unwrap().is_duplicate());

    assert_eq!(api.charges(), ["7"]);
    assert_eq!(db.count("orders WHERE charge = 'ch_1'").await, 1);
}

#[tokio::test]
async fn an_order_that_is_created_late_is_charged_once_it_exists() {
    for (api, lost_replies) in [(PaymentApi::default(), 0), (PaymentApi::losing_its_first_reply(), 1)] {
        let db = Fixture::new().await;
        let count_failures = async || {
            let results = join_all((0..16).map(|_| charge_order(&db.app, "7", &api))).await;
            results.iter().filter(|result| result.is_err()).count()
        };
        assert_eq!((count_failures().await, api.charges().len()), (16, 0));

        db.execute("INSERT INTO orders (id) VALUES ('7')").await;
        assert_eq!(count_failures().await, lost_replies);
        assert_eq!(api.charges(), ["7"]);
        assert_eq!(db.count("orders WHERE charge = 'ch_1'").await, 1);
    }
}

#[tokio::test]
async fn during_its_charge_an_order_can_be_edited_but_not_deleted() {
    let db = Fixture::new().await;
    db.execute("INSERT INTO orders (id) VALUES ('7')").await;
    let api = PaymentApi::default();
    let pause = api.pause.write().await;
    let other_code = async {
        eventually("the request is sent", async || !api.charges().is_empty()).await;
        db.execute("SET LOCAL lock_timeout = 10; UPDATE orders SET status = 'edited'").await;
        let error = db.owner.execute("SET LOCAL lock_timeout = 10; DELETE FROM orders").await.unwrap_err();
        assert_eq!(error.as_database_error().unwrap().code().unwrap(), "55P03");
        drop(pause);
    };
    let (outcome, ()) = tokio::join!(charge_order(&db.app, "7", &api), other_code);
    assert!(outcome.unwrap().is_processed());
    assert_eq!(db.count("orders WHERE status = 'edited' AND charge = 'ch_1'").await, 1);
}

/// Why the runbook rules such a rerun out: the service cannot tell it from a retry.
#[tokio::test]
async fn a_rerun_sends_the_key_of_the_first_run() {
    let db = Fixture::new().await;
    db.execute("INSERT INTO orders (id) VALUES ('evt_123')").await;
    let api = PaymentApi::default();
    charge_order(&db.app, "evt_123", &api).await.unwrap();

    db.execute(&delete_claim("tests-docs.charge_order", "")).await;
    assert!(charge_order(&db.app, "evt_123", &api).await.unwrap().is_processed());
    assert_eq!(api.charges(), ["evt_123"]);
}

#[tokio::test]
async fn a_rerun_after_a_change_of_sender_charges_again() {
    let db = Fixture::new().await;
    let api = PaymentApi::default();
    let send = async |claim: Claim| {
        let key = claim.idempotency_key("charge");
        try_join_all((0..16).map(|_| deliver(&db.app, &claim, async |_| api.charge("7", &key).await))).await.unwrap();
    };
    let message = || Claim::new("shop.fulfil", "evt_123").unwrap();
    send(message()).await;

    db.execute(&recipe("changing", "Rewrite the rows", 0)).await;
    send(message().sender("acme")).await;
    assert_eq!(api.charges(), ["7"]);

    db.execute(&delete_claim("shop.fulfil", "acme")).await;
    send(message().sender("acme")).await;
    assert_eq!(api.charges(), ["7", "7"]);
}

#[idempotent(key = "{event}")]
async fn send_generated_id(
    tx: &mut PgTransaction<'_>,
    #[claim] claim: &Claim,
    event: &str,
    api: &PaymentApi,
) -> anyhow::Result<String> {
    let insert = "INSERT INTO payments (cents) VALUES (500) RETURNING id";
    let id: i64 = sqlx::query_scalar(insert).fetch_one(&mut **tx).await?;
    api.charge(&id.to_string(), &claim.idempotency_key("charge")).await
}

#[tokio::test]
async fn a_generated_id_has_every_retry_refused_and_leaves_the_charge() {
    let db = Fixture::new().await;
    let api = PaymentApi::losing_its_first_reply();
    for expected in ["timed out", "the request has changed", "the request has changed"] {
        assert_eq!(send_generated_id(&db.app, "evt_1", &api).await.unwrap_err().to_string(), expected);
    }
    assert_eq!((api.charges().len(), db.count("payments").await), (1, 0));
}

#[idempotent(key = "{event}")]
async fn send_derived_id(
    tx: &mut PgTransaction<'_>,
    #[claim] claim: &Claim,
    event: &str,
    api: &PaymentApi,
) -> anyhow::Result<String> {
    let id = claim.idempotency_key("payment-id");
    sqlx::query("INSERT INTO orders (id) VALUES ($1)").bind(&id).execute(&mut **tx).await?;
    api.charge(&id, &claim.idempotency_key("charge")).await
}

#[tokio::test]
async fn an_id_from_a_second_key_is_the_same_on_both_sides_after_a_retry() {
    let db = Fixture::new().await;
    let api = PaymentApi::losing_its_first_reply();
    send_derived_id(&db.app, "evt_1", &api).await.unwrap_err();
    send_derived_id(&db.app, "evt_1", &api).await.unwrap();

    let stored: String = sqlx::query_scalar("SELECT id FROM orders").fetch_one(&db.app).await.unwrap();
    assert_eq!(api.charges(), [stored]);
}

#[idempotent(key = "{order}")]
async fn charge_for(
    _tx: &mut PgTransaction<'_>,
    #[claim] claim: &Claim,
    order: &str,
    purpose: &str,
    api: &PaymentApi,
) -> anyhow::Result<String> {
    api.charge(order, &claim.idempotency_key(purpose)).await
}

#[tokio::test]
async fn tenants_with_their_own_tables_share_a_charge_unless_the_purpose_names_them() {
    let db = Fixture::new().await;
    let (shared, separate) = (PaymentApi::default(), PaymentApi::default());
    for tenant in ["tenant_a", "tenant_b"] {
        migrate_in(&db.owner, tenant).await.unwrap();
        db.execute(&recipe("tenants", "Tables in each schema", 0).replace("tenant_a", tenant)).await;
        let pool = db.app_with_path(tenant);
        assert!(charge_for(&pool, "1", "charge", &shared).await.unwrap().is_processed());
        assert!(charge_for(&pool, "2", &format!("charge:{tenant}"), &separate).await.unwrap().is_processed());
    }
    assert_eq!(shared.charges(), ["1"]);
    assert_eq!(separate.charges(), ["2", "2"]);
}

#[tokio::test]
async fn a_new_purpose_charges_a_failed_message_again() {
    let db = Fixture::new().await;
    let api = PaymentApi::losing_its_first_reply();
    charge_for(&db.app, "1", "charge", &api).await.unwrap_err();
    charge_for(&db.app, "1", "charge:tenant_a", &api).await.unwrap();
    assert_eq!(api.charges(), ["1", "1"]);
}

/// Exchanges the stored token for the next one. `valid` is the only token that the other service accepts.
async fn rotate_token(connection: &mut PgConnection, valid: &AtomicI64) -> anyhow::Result<()> {
    let token: i64 = sqlx::query_scalar("SELECT token FROM tokens").fetch_one(&mut *connection).await?;
    anyhow::ensure!(token == valid.load(Ordering::Relaxed), "the token was used");
    valid.store(token + 1, Ordering::Relaxed);
    sqlx::query("UPDATE tokens SET token = $1").bind(token + 1).execute(connection).await?;
    Ok(())
}

#[tokio::test]
async fn a_single_use_token_survives_a_failure_only_if_it_is_committed_before_the_call() {
    for (is_before_the_call, retry) in [(false, "the token was used"), (true, "processed")] {
        let db = Fixture::new().await;
        db.execute("CREATE TABLE tokens AS SELECT 0::bigint AS token; GRANT SELECT, UPDATE ON tokens TO app").await;
        let (api, valid) = (PaymentApi::losing_its_first_reply(), AtomicI64::new(0));
        let claim = Claim::new("oauth", "7").unwrap();
        for expected in ["timed out", retry] {
            if is_before_the_call {
                rotate_token(&mut db.app.acquire().await.unwrap(), &valid).await.unwrap();
            }
            let delivery = deliver(&db.app, &claim, async |tx| {
                if !is_before_the_call {
                    rotate_token(tx, &valid).await?;
                }
                api.charge("7", &claim.idempotency_key("charge")).await
            });
            match delivery.await {
                Ok(outcome) => assert_eq!(outcome.as_str(), expected),
                Err(error) => assert_eq!(error.to_string(), expected),
            }
        }
    }
}
