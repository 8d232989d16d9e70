//! "Repair messages" for a service that selects the tenant's schema in each transaction, so that its URL has no path.

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Error, Outcome, migrate_in};
use servers::{Server, psql};
use sqlx::{PgPool, Postgres};

use super::{begin_in_schema, create_invoice};
use crate::harness::fixture::{Fixture, app_url, recipe};
use crate::runbook::listings::{Repair, delete_claim, set_position, store_claim, url_with_path};

const CONSUMER: &str = "tests-docs.create_invoice";

async fn with_tenant() -> Fixture {
    let db = Fixture::new().await;
    migrate_in(&db.owner, "tenant_a").await.unwrap();
    db.execute("CREATE TABLE tenant_a.invoices (LIKE invoices INCLUDING ALL)").await;
    db.execute(&recipe("tenants", "Tables in each schema", 0)).await;
    db
}

/// Delivers overlapping copies of an order.
async fn send(pool: &PgPool, order: &str) {
    let copies = (0..4).map(async |_| {
        let mut tx = begin_in_schema(pool, "tenant_a").await?;
        create_invoice(&mut tx, "a", order).await?;
        tx.commit().await
    });
    try_join_all(copies).await.unwrap();
}

fn claim(order: &str) -> Claim {
    Claim::of(CONSUMER, &[("order", &order), ("tenant", &"a")]).unwrap()
}

async fn begin_as_the_service(pool: &PgPool) -> Repair<Postgres> {
    Repair { tx: begin_in_schema(pool, "tenant_a").await.unwrap() }
}

async fn count_invoices(db: &Fixture, order: &str) -> i64 {
    db.count(&format!("tenant_a.invoices WHERE order_id = '{order}'")).await
}

/// `public` has tables too, so nothing fails.
#[tokio::test]
async fn a_settled_message_has_one_effect_only_if_the_command_and_the_console_have_the_path() {
    let db = with_tenant().await;
    let plain = app_url(db.database.direct_url());
    let with_path = url_with_path(&plain);
    for (order, command, console, invoices) in
        [("both", &with_path, &with_path, 1), ("console", &plain, &with_path, 2), ("command", &with_path, &plain, 0)]
    {
        store_claim(&PgPool::connect(command).await.unwrap(), claim(order)).await.unwrap();
        assert_eq!(psql(console, &format!("INSERT INTO invoices (order_id) VALUES ('{order}')")), "");
        send(&db.app, order).await;
        assert_eq!(count_invoices(&db, order).await, invoices, "{order}");
    }
}

#[tokio::test]
async fn without_the_librarys_tables_in_public_a_command_that_lacks_the_path_fails() {
    let db = with_tenant().await;
    db.execute("DROP TABLE public.processed_messages, public.processed_messages_positions").await;
    // The service's own account can repeat the call at every start.
    migrate_in(&db.app, "tenant_a").await.unwrap();
    send(&db.app, "order-1").await;

    let error = store_claim(&db.app, claim("order-2")).await.unwrap_err();
    std::assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
    delete_claim(&db.app, CONSUMER, &claim("order-1")).await.unwrap_err();
    set_position(&db.app, "ledger", &Claim::in_sequence("ledger", 7, 1).unwrap(), None, 1).await.unwrap_err();
}

#[tokio::test]
async fn repairs_in_the_services_transaction_leave_public_alone_also_behind_pgbouncer() {
    for is_pooled in [false, true] {
        let db = with_tenant().await;
        let bouncer = Server::pgbouncer(&db.database).await;
        let pool = if is_pooled { PgPool::connect(bouncer.url()).await.unwrap() } else { db.app.clone() };
        migrate_in(&pool, "tenant_a").await.unwrap();
        send(&pool, "rerun").await;

        let mut repair = begin_as_the_service(&pool).await;
        assert_eq!(repair.store_claim(claim("settled")).await.unwrap(), Outcome::Processed(()));
        repair.commit().await;
        send(&pool, "settled").await;

        let mut repair = begin_as_the_service(&pool).await;
        repair.delete_claim(CONSUMER, &claim("rerun")).await.unwrap();
        repair.execute("DELETE FROM invoices WHERE order_id = 'rerun'").await;
        repair.execute("INSERT INTO invoices (order_id) VALUES ('settled')").await;
        repair.set_position("ledger", &Claim::in_sequence("ledger", 7, 1).unwrap(), None, 1).await.unwrap();
        repair.commit().await;

        for order in ["settled", "rerun"] {
            send(&pool, order).await;
            assert_eq!(count_invoices(&db, order).await, 1, "{order}");
        }
        assert_eq!(db.count("tenant_a.invoices WHERE id = 1").await, 0);
        assert_eq!(db.count("tenant_a.processed_messages_positions WHERE consumer = 'ledger'").await, 1);
        assert_eq!(db.count("public.processed_messages").await, 0);
    }
}
