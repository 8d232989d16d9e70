//! The steps of "Move a tenant to its own schema", for one of two tenants that share the tables.

use futures_util::future::try_join_all;
use idempotent_runtime::{Outcome, idempotent, migrate, migrate_in};
use sqlx::{Executor as _, PgPool, PgTransaction};

use crate::harness::fixture::{Fixture, recipe};

#[idempotent(
    consumer = "tenants.book",
    key = "{number}",
    sender = "{tenant}",
    sequence(entity = "{account}", number = "number", consecutive_from = 1)
)]
async fn book(tx: &mut PgTransaction<'_>, tenant: &str, account: i64, number: i64) -> sqlx::Result<()> {
    tx.execute("INSERT INTO payments (cents) VALUES (1)").await.map(drop)
}

/// Its keys are unique across tenants.
#[idempotent(consumer = "tenants.welcome", key = "{tenant}:{number}")]
async fn welcome(tx: &mut PgTransaction<'_>, tenant: &str, number: i64) -> sqlx::Result<()> {
    tx.execute("INSERT INTO payments (cents) VALUES (2)").await.map(drop)
}

/// Delivers overlapping copies of a tenant's messages from 1 to `last` to both handlers. Returns how many ran.
async fn send(pool: &PgPool, tenant: &str, last: i64) -> usize {
    let mut outcomes = Vec::new();
    for number in 1..=last {
        outcomes.extend(try_join_all((0..4).map(|_| book(pool, tenant, 7, number))).await.unwrap());
        outcomes.extend(try_join_all((0..4).map(|_| welcome(pool, tenant, number))).await.unwrap());
    }
    outcomes.into_iter().filter(Outcome::is_processed).count()
}

#[tokio::test]
async fn both_tenants_carry_on_and_the_new_schema_gets_no_row_of_the_other_sender() {
    let db = Fixture::new().await;
    assert_eq!((send(&db.app, "acme", 3).await, send(&db.app, "other", 5).await), (6, 10));

    migrate_in(&db.owner, "tenant_a").await.unwrap();
    db.execute(&recipe("tenants", "Tables in each schema", 0)).await;
    let copy = recipe("runbook", "New tables hide the old ones", 1).replace("INTO billing.", "INTO tenant_a.");
    for rows in ["('tenants.welcome')", "('tenants.book') AND sender = 'acme'"] {
        db.execute(&copy.replace("('billing.credit', 'ledger.book')", rows)).await;
    }
    let moved = db.app_with_path("tenant_a,public");
    migrate(&moved).await.unwrap();

    assert_eq!((send(&moved, "acme", 4).await, send(&db.app, "other", 6).await), (2, 2));
    assert_eq!(db.count("payments").await, 20);
    for table in ["processed_messages", "processed_messages_positions"] {
        assert_eq!(db.count(&format!("tenant_a.{table} WHERE sender = 'other'")).await, 0, "{table}");
    }
    assert_eq!(db.count("tenant_a.processed_messages WHERE sender = 'acme'").await, 4);
}
