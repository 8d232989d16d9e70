//! Repairs of a handler with the attribute, while redeliveries race with the operator and wait for its locks.
//!
//! In the model, each redelivery has ended before the operator's next statement.

use futures_util::future::join_all;
use idempotent_runtime::Claim;
use sqlx::PgPool;

use super::OLD as CONSUMER;
use super::listings::{Repair, store_claim};
use crate::changing::{Credit, credit_account};
use crate::harness::fixture::Fixture;

const MESSAGES: i64 = 20;

/// Gives each message to `repair`, beside three workers that redeliver it. Every other one has run before.
async fn assert_one_effect_each<F: Future<Output = ()>>(repair: impl Fn(PgPool, Credit) -> F) {
    let db = Fixture::new().await;
    for cents in 0..MESSAGES {
        let event = || Credit { id: format!("evt_{cents}"), cents };
        if cents % 2 == 0 {
            credit_account(&db.app, &event()).await.unwrap();
        }
        let worker = async |_| {
            for _ in 0..3 {
                credit_account(&db.app, &event()).await.unwrap();
            }
        };
        tokio::join!(biased; repair(db.app.clone(), event()), join_all((0..3).map(worker)));
    }
    let payments = sqlx::query_scalar::<_, i64>("SELECT cents FROM payments ORDER BY cents").fetch_all(&db.app);
    assert_eq!(payments.await.unwrap(), (0..MESSAGES).collect::<Vec<_>>());
}

fn claim(event: &Credit) -> Claim {
    Claim::of(CONSUMER, &[("event.id", &event.id)]).unwrap()
}

/// Returns the ids of the message's payments.
async fn look(pool: &PgPool, event: &Credit) -> Vec<i64> {
    sqlx::query_scalar("SELECT id FROM payments WHERE cents = $1").bind(event.cents).fetch_all(pool).await.unwrap()
}

#[tokio::test]
async fn a_settled_message_has_one_effect() {
    assert_one_effect_each(async |pool, event| {
        store_claim(&pool, claim(&event)).await.unwrap();
        if look(&pool, &event).await.is_empty() {
            sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(event.cents).execute(&pool).await.unwrap();
        }
    })
    .await;
}

#[tokio::test]
async fn a_rerun_message_has_one_effect() {
    assert_one_effect_each(async |pool, event| {
        if look(&pool, &event).await.is_empty() {
            store_claim(&pool, claim(&event)).await.unwrap();
        }
        let mut repair = Repair::begin(&pool).await;
        repair.delete_claim(CONSUMER, &claim(&event)).await.unwrap();
        repair.execute(&format!("DELETE FROM payments WHERE cents = {}", event.cents)).await;
        repair.commit().await;
        credit_account(&pool, &event).await.unwrap();
        assert_eq!(look(&pool, &event).await.len(), 1);
    })
    .await;
}
