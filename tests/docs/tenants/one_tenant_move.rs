//! The steps of "Move a tenant to its own schema", for one of two tenants that share the tables.

use futures_util::future::try_join_all;
use idempotent_runtime::{Outcome, idempotent, migrate, migrate_in};
use sqlx::{PgPool, PgTransaction};

use crate::harness::fixture::{Fixture, recipe};

#[idempotent(
    consumer = "tenants.book",
    key = "{number}",
    sender = "{tenant}",
    sequence(entity = "{account}", number = "number", consecutive_from = 1)
)]
async fn book(tx: &mut PgTransaction<'_>, tenant: &str, account: i64, number: i64) -> sqlx::Result<()> {
    write_entry(tx, tenant).await
}

/// Its keys are unique across tenants.
#[idempotent(consumer = "tenants.welcome", key = "{tenant}:{number}")]
async fn welcome(tx: &mut PgTransaction<'_>, tenant: &str, number: i64) -> sqlx::Result<()> {
    write_entry(tx, tenant).await
}

/// Serves the tenants' own accounts, and never runs with a tenant's path.
#[idempotent(consumer = "tenants.sign_up", key = "{key}", sender = "{customer}", replay)]
async fn sign_up(_tx: &mut PgTransaction<'_>, customer: &str, key: &str) -> sqlx::Result<String> {
    Ok(format!("the secret of {customer}"))
}

const ENTRIES: &str = "CREATE TABLE entries (id bigserial PRIMARY KEY, tenant text)";

async fn write_entry(tx: &mut PgTransaction<'_>, tenant: &str) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO entries (tenant) VALUES ($1)").bind(tenant).execute(&mut **tx).await.map(drop)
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
    db.execute(&format!("{ENTRIES}; GRANT ALL ON entries, entries_id_seq TO app")).await;
    sign_up(&db.app, "other", "1").await.unwrap();
    assert_eq!((send(&db.app, "acme", 3).await, send(&db.app, "other", 5).await), (6, 10));

    // Step 2.
    migrate_in(&db.owner, "tenant_a").await.unwrap();
    db.execute(&ENTRIES.replace("entries", "tenant_a.entries")).await;
    db.execute(&recipe("tenants", "Tables in each schema", 0)).await;

    // Step 4.
    let copy = recipe("runbook", "New tables hide the old ones", 1).replace("INTO billing.", "INTO tenant_a.");
    for rows in ["('tenants.welcome')", "('tenants.book') AND sender = 'acme'"] {
        db.execute(&copy.replace("('billing.credit', 'ledger.book')", rows)).await;
    }

    // Step 5.
    let move_rows = "
        WITH moved AS (DELETE FROM public.entries WHERE tenant = 'acme' RETURNING *)
        INSERT INTO tenant_a.entries SELECT * FROM moved;
        SELECT setval('tenant_a.entries_id_seq', max(id)) FROM tenant_a.entries";
    db.execute(move_rows).await;

    // Step 7.
    let moved = db.app_with_path("tenant_a,public");
    migrate(&moved).await.unwrap();
    for table in ["processed_messages", "processed_messages_positions"] {
        db.execute(&format!("DELETE FROM public.{table} WHERE consumer = 'tenants.book' AND sender = 'acme'")).await;
    }

    assert_eq!((send(&moved, "acme", 4).await, send(&db.app, "other", 6).await), (2, 2));
    assert_eq!((db.count("tenant_a.entries").await, db.count("public.entries").await), (8, 12));
    assert_eq!(db.count("public.entries WHERE tenant = 'acme'").await, 0);
    assert_eq!(sign_up(&db.app, "other", "1").await.unwrap(), Outcome::Replayed("the secret of other".to_owned()));
    for table in ["processed_messages", "processed_messages_positions"] {
        assert_eq!(db.count(&format!("tenant_a.{table} WHERE sender = 'other'")).await, 0, "{table}");
    }
    assert_eq!(db.count("tenant_a.processed_messages WHERE sender = 'acme'").await, 4);
}
