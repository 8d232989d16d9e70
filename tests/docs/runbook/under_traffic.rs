//! Repairs of a handler with the attribute, while redeliveries race with the operator and wait for its locks.
//!
//! In the model, each redelivery has ended before the operator's next statement.

use futures_util::future::join_all;
use idempotent_runtime::Claim;
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

use super::listings::{delete_claim, store_claim};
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

/// Stores the claim, and then returns the ids of the message's payments.
async fn claim_and_look(pool: &PgPool, event: &Credit) -> Vec<i64> {
    store_claim(pool, Claim::of("billing.grant_credit", &[("event.id", &event.id)]).unwrap()).await.unwrap();
    look(pool, event).await
}

async fn look(pool: &PgPool, event: &Credit) -> Vec<i64> {
    sqlx::query_scalar("SELECT id FROM payments WHERE cents = $1").bind(event.cents).fetch_all(pool).await.unwrap()
}

#[tokio::test]
async fn a_settled_message_has_one_effect() {
    assert_one_effect_each(async |pool, event| {
        if claim_and_look(&pool, &event).await.is_empty() {
            sqlx::query("INSERT INTO payments (cents) VALUES ($1)").bind(event.cents).execute(&pool).await.unwrap();
        }
    })
    .await;
}

#[tokio::test]
async fn a_rerun_message_has_one_effect() {
    assert_one_effect_each(async |pool, event| {
        let payments = claim_and_look(&pool, &event).await;
        let mut tx = pool.begin().await.unwrap();
        sqlx::query("DELETE FROM payments WHERE id = ANY($1)").bind(payments).execute(&mut *tx).await.unwrap();
        let delete = delete_claim("billing.grant_credit", "stripe", &event.id);
        assert_eq!(tx.execute(AssertSqlSafe(delete)).await.unwrap().rows_affected(), 1);
        tx.commit().await.unwrap();
        credit_account(&pool, &event).await.unwrap();
        assert_eq!(look(&pool, &event).await.len(), 1);
    })
    .await;
}
