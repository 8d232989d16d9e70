//! Which of a message's `join` handlers a rerun resets.

use idempotent_runtime::{Claim, Outcome, deliver, join};
use sqlx::PgTransaction;

use super::listings::Repair;
use crate::harness::fixture::Fixture;

fn claim(consumer: &'static str) -> Claim {
    Claim::new(consumer, "evt_123").unwrap().sender("stripe")
}

async fn record(tx: &mut PgTransaction<'_>, consumer: &str) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO invoices (order_id) VALUES ($1)").bind(consumer).execute(&mut **tx).await.map(drop)
}

/// The handler that has to run again. It calls `inner`.
async fn target(tx: &mut PgTransaction<'_>) -> sqlx::Result<Outcome<()>> {
    let body = async |tx: &mut PgTransaction<'_>| {
        join(tx, &claim("inner"), async |tx| record(tx, "inner").await).await?;
        record(tx, "target").await
    };
    join(tx, &claim("target"), body).await
}

async fn outer(db: &Fixture) -> Outcome<()> {
    let body = async |tx: &mut PgTransaction<'_>| {
        target(tx).await?;
        join(tx, &claim("sibling"), async |tx| record(tx, "sibling").await).await?;
        record(tx, "outer").await
    };
    deliver(&db.app, &claim("outer"), body).await.unwrap()
}

/// Resets and undoes `consumers`, reruns the target amid redeliveries, and returns the handler of each effect.
async fn effects_after_resetting(consumers: &[&'static str]) -> Vec<String> {
    let db = Fixture::new().await;
    assert_eq!(outer(&db).await, Outcome::Processed(()));
    let mut repair = Repair::begin(&db.app).await;
    for consumer in consumers {
        repair.delete_claim(consumer, &claim(consumer)).await.unwrap();
        repair.execute(&format!("DELETE FROM invoices WHERE order_id = '{consumer}'")).await;
    }
    repair.commit().await;

    let mut failed = db.app.begin().await.unwrap();
    target(&mut failed).await.unwrap();
    failed.rollback().await.unwrap();
    for expected in [Outcome::Processed(()), Outcome::Duplicate] {
        assert_eq!(outer(&db).await, Outcome::Duplicate);
        let mut tx = db.app.begin().await.unwrap();
        assert_eq!(target(&mut tx).await.unwrap(), expected);
        tx.commit().await.unwrap();
    }
    sqlx::query_scalar("SELECT order_id FROM invoices ORDER BY 1").fetch_all(&db.app).await.unwrap()
}

#[tokio::test]
async fn resetting_the_handler_and_those_inside_it_leaves_one_effect_of_each() {
    assert_eq!(effects_after_resetting(&["target", "inner"]).await, ["inner", "outer", "sibling", "target"]);
}

#[tokio::test]
async fn a_sibling_that_is_reset_too_loses_its_effect() {
    assert_eq!(effects_after_resetting(&["target", "inner", "sibling"]).await, ["inner", "outer", "target"]);
}
