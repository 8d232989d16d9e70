//! "Repair messages" for a service that selects the tenant's schema in each transaction, so that its URL has no path.

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, migrate_in};
use servers::psql;
use sqlx::PgPool;

use super::{begin_in_schema, create_invoice};
use crate::harness::fixture::{Fixture, app_url, recipe};
use crate::runbook::listings::{delete_claim, store_claim, url_with_path};

const CONSUMER: &str = "tests-docs.create_invoice";

async fn with_tenant() -> Fixture {
    let db = Fixture::new().await;
    migrate_in(&db.owner, "tenant_a").await.unwrap();
    db.execute("CREATE TABLE tenant_a.invoices (LIKE invoices INCLUDING ALL)").await;
    db.execute(&recipe("tenants", "Tables in each schema", 0)).await;
    db
}

/// Delivers overlapping copies of an order.
async fn send(db: &Fixture, order: &str) {
    let copies = (0..4).map(async |_| {
        let mut tx = begin_in_schema(&db.app, "tenant_a").await?;
        create_invoice(&mut tx, "a", order).await?;
        tx.commit().await
    });
    try_join_all(copies).await.unwrap();
}

async fn run_command(url: &str, order: &str) {
    let claim = Claim::of(CONSUMER, &[("order", &order), ("tenant", &"a")]).unwrap();
    store_claim(&PgPool::connect(url).await.unwrap(), claim).await.unwrap();
}

async fn count_invoices(db: &Fixture, order: &str) -> i64 {
    db.count(&format!("tenant_a.invoices WHERE order_id = '{order}'")).await
}

#[tokio::test]
async fn a_settled_message_has_one_effect_only_if_the_pool_and_the_console_have_the_path() {
    let db = with_tenant().await;
    let plain = app_url(db.database.direct_url());
    let with_path = url_with_path(&plain);
    for (order, pool, console, invoices) in
        [("both", &with_path, &with_path, 1), ("console", &plain, &with_path, 2), ("pool", &with_path, &plain, 0)]
    {
        run_command(pool, order).await;
        assert_eq!(psql(console, &format!("INSERT INTO invoices (order_id) VALUES ('{order}')")), "");
        send(&db, order).await;
        assert_eq!(count_invoices(&db, order).await, invoices, "{order}");
    }
}

#[tokio::test]
async fn a_rerun_with_the_path_replaces_the_tenants_effect_and_leaves_public_alone() {
    let db = with_tenant().await;
    let url = url_with_path(&app_url(db.database.direct_url()));
    send(&db, "order-1").await;

    run_command(&url, "order-1").await;
    send(&db, "order-1").await;
    let undo = format!("BEGIN; DELETE FROM invoices; {} COMMIT;", delete_claim(CONSUMER, "a", "order-1"));
    assert_eq!(psql(&url, &undo), "");
    send(&db, "order-1").await;

    assert_eq!((count_invoices(&db, "order-1").await, db.count("tenant_a.invoices WHERE id = 1").await), (1, 0));
    assert_eq!(db.count("public.processed_messages").await, 0);
}
