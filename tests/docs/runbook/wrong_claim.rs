//! The checks that catch a repair with a wrong key, name or path. The service runs in the schema `tenant_a`.

use std::assert_matches;

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Outcome, migrate_in};
use sqlx::{Executor as _, PgPool};

use super::OLD as CONSUMER;
use super::listings::{Repair, delete_claim, store_claim, url_with_path};
use crate::changing::{Credit, credit_account};
use crate::harness::fixture::{Fixture, app_url, recipe};

/// Message 1 has the key `evt_1`, and pays one cent.
struct Service {
    db: Fixture,
    tenant: PgPool,
}

impl Service {
    /// Starts the service, and runs message 1.
    async fn start() -> Self {
        let db = Fixture::new().await;
        migrate_in(&db.owner, "tenant_a").await.unwrap();
        db.execute("CREATE TABLE tenant_a.payments (LIKE payments INCLUDING ALL)").await;
        db.execute(&recipe("tenants", "Tables in each schema", 0)).await;
        let tenant = PgPool::connect(&url_with_path(&app_url(db.database.direct_url()))).await.unwrap();
        let service = Self { db, tenant };
        service.send(1).await;
        service
    }

    /// Delivers overlapping copies of a message.
    async fn send(&self, message: i64) {
        let event = Credit { id: format!("evt_{message}"), cents: message };
        try_join_all((0..4).map(|_| credit_account(&self.tenant, &event))).await.unwrap();
    }

    /// Returns the message of each payment.
    async fn payments(&self) -> Vec<i64> {
        sqlx::query_scalar("SELECT cents FROM payments ORDER BY 1").fetch_all(&self.tenant).await.unwrap()
    }

    /// Deletes the claim of `key`, undoes message 1, and delivers the message. `delete_claim` finds a row.
    async fn undo_and_deliver(&self, key: &str) {
        let mut repair = Repair::begin(&self.tenant).await;
        repair.delete_claim(CONSUMER, &claim(key)).await.unwrap();
        repair.execute("DELETE FROM payments WHERE cents = 1").await;
        repair.commit().await;
        self.send(1).await;
    }

    /// Reruns message 1 with the right key and path.
    async fn begin_again(&self) {
        self.undo_and_deliver("evt_1").await;
    }
}

fn claim(key: &str) -> Claim {
    Claim::of(CONSUMER, &[("event.id", &key)]).unwrap()
}

async fn store(pool: &PgPool, key: &str) -> Outcome<()> {
    store_claim(pool, claim(key)).await.unwrap()
}

async fn delete(pool: &PgPool, key: &str) {
    delete_claim(pool, CONSUMER, &claim(key)).await.unwrap();
}

#[tokio::test]
async fn a_rerun_with_a_wrong_key_or_path_fails_before_it_undoes_anything() {
    let service = Service::start().await;
    for (pool, key) in [(&service.tenant, "evt_2"), (&service.db.app, "evt_1")] {
        delete_claim(pool, CONSUMER, &claim(key)).await.unwrap_err();
        service.send(1).await;
        assert_eq!(service.payments().await, [1]);
    }
}

#[tokio::test]
async fn an_unexpected_processed_that_is_rolled_back_blocks_no_message() {
    let service = Service::start().await;
    let mut repair = Repair::begin(&service.tenant).await;
    assert_eq!(repair.store_claim(claim("evt_2")).await.unwrap(), Outcome::Processed(()));
    repair.roll_back().await;
    service.send(2).await;
    assert_eq!(service.payments().await, [1, 2]);
}

#[tokio::test]
async fn going_on_after_an_unexpected_processed_loses_the_effect_until_the_last_check() {
    let service = Service::start().await;
    assert_eq!(store(&service.tenant, "evt_2").await, Outcome::Processed(()));
    service.undo_and_deliver("evt_2").await;
    assert_eq!(service.payments().await, [0; 0]);

    service.begin_again().await;
    assert_eq!(service.payments().await, [1]);
}

#[tokio::test]
async fn deleting_a_wrong_keys_claim_frees_the_message_that_it_has_blocked() {
    let service = Service::start().await;
    assert_eq!(store(&service.tenant, "evt_2").await, Outcome::Processed(()));
    service.send(2).await;
    assert_eq!(service.payments().await, [1]);

    delete(&service.tenant, "evt_2").await;
    service.send(2).await;
    service.begin_again().await;
    assert_eq!(service.payments().await, [1, 2]);
}

/// A message that never ran gives `Processed` for the right claim too.
#[tokio::test]
async fn only_a_redelivery_shows_a_wrong_key_or_path_for_a_dead_letter() {
    for (has_path, key, is_right) in [(true, "evt_2", true), (true, "evt_3", false), (false, "evt_2", false)] {
        let service = Service::start().await;
        let pool = if has_path { &service.tenant } else { &service.db.app };
        assert_eq!(store(pool, key).await, Outcome::Processed(()));
        service.send(2).await;
        assert_eq!(service.payments().await == [1], is_right);

        if is_right {
            service.tenant.execute("INSERT INTO payments (cents) VALUES (2)").await.unwrap();
        } else {
            delete(pool, key).await;
            assert_eq!(store(&service.tenant, "evt_2").await, Outcome::Duplicate);
        }
        service.send(2).await;
        service.send(3).await;
        assert_eq!(service.payments().await, [1, 2, 3]);
    }
}

/// Only the last check can notice this mistake.
#[tokio::test]
async fn another_messages_claim_has_to_be_stored_again() {
    for (is_stored_again, payments) in [(true, &[1, 2][..]), (false, &[1, 2, 2])] {
        let service = Service::start().await;
        service.send(2).await;
        assert_eq!(store(&service.tenant, "evt_2").await, Outcome::Duplicate);
        service.undo_and_deliver("evt_2").await;
        assert_eq!(service.payments().await, [2]);

        if is_stored_again {
            store(&service.tenant, "evt_2").await;
        }
        service.begin_again().await;
        service.send(2).await;
        assert_eq!(service.payments().await, payments);
    }
}

/// A transaction that has the right path would delete the message's real claim.
#[tokio::test]
async fn a_claim_in_the_wrong_schema_has_to_be_deleted_with_the_same_path() {
    let service = Service::start().await;
    let without_path = &service.db.app;
    assert_eq!(store(without_path, "evt_1").await, Outcome::Processed(()));
    delete(without_path, "evt_1").await;
    service.begin_again().await;
    assert_eq!((service.payments().await, service.db.count("public.processed_messages").await), (vec![1], 0));

    store(without_path, "evt_1").await;
    delete(&service.tenant, "evt_1").await;
    service.send(1).await;
    assert_eq!(service.payments().await, [1, 1]);
}

#[tokio::test]
async fn only_claim_of_refuses_a_wrong_name() {
    const WRONG: &str = "billing.credit_account";
    assert_matches!(Claim::of(WRONG, &[("event.id", &"evt_2")]), Err(sqlx::Error::InvalidArgument(_)));

    let service = Service::start().await;
    store_claim(&service.tenant, Claim::new(WRONG, "evt_2").unwrap().sender("stripe")).await.unwrap();
    service.send(2).await;
    assert_eq!(service.payments().await, [1, 2]);
}
