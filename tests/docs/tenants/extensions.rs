//! A schema for each tenant, whose tables use `citext` from another schema.

use futures_util::future::{join_all, try_join_all};
use idempotent_runtime::{Outcome, idempotent, migrate_in};
use sqlx::{AssertSqlSafe, Executor as _, PgTransaction};

use crate::harness::fixture::{Fixture, code_spans, page, recipe, section};

const INSUFFICIENT_PRIVILEGE: &str = "42501";
const INVALID_SCHEMA_NAME: &str = "3F000";
const UNDEFINED_TABLE: &str = "42P01";

const LIBRARY_TABLES: [&str; 2] = ["processed_messages", "processed_messages_positions"];
const OWN_TABLES: [&str; 3] = ["customers", "buyers", "invoices"];

/// Invoices the customer whose address matches in any case.
#[idempotent(consumer = "tenants.invoice_customer", key = "{order}", join)]
async fn invoice_customer(tx: &mut PgTransaction<'_>, tenant: &str, order: &str) -> sqlx::Result<()> {
    let insert = "INSERT INTO invoices (tenant, order_id) SELECT $1, $2 FROM customers JOIN buyers USING (email)";
    sqlx::query(insert).bind(tenant).bind(order).execute(&mut **tx).await.map(drop)
}

/// Installs `citext` in `schema`, and gives `public` the same tables as a tenant.
async fn with_citext_in(schema: &str) -> Fixture {
    let db = Fixture::new().await;
    db.execute(&format!(
        "CREATE SCHEMA IF NOT EXISTS {schema};
         CREATE EXTENSION citext SCHEMA {schema};
         GRANT USAGE ON SCHEMA {schema} TO app;
         CREATE TABLE customers AS SELECT 'ada@example.com'::{schema}.citext AS email;
         CREATE TABLE buyers AS SELECT 'Ada@Example.com'::{schema}.citext AS email;
         GRANT SELECT ON customers, buyers TO app"
    ))
    .await;
    db
}

async fn add_tenant(db: &Fixture, tenant: &str) {
    let quoted = format!("\"{tenant}\"");
    migrate_in(&db.owner, tenant).await.unwrap();
    for table in OWN_TABLES {
        db.execute(&format!("CREATE TABLE {quoted}.{table} AS TABLE public.{table}")).await;
    }
    db.execute(&recipe("tenants", "Tables in each schema", 0).replace("tenant_a", &quoted)).await;
}

/// Returns the statement of `begin_in_schema`, with the extension's schema and the page's check for each table.
fn set_path(extension_schema: &str) -> String {
    let page = page("tenants");
    let check =
        code_spans(section(&page, "A schema for each tenant")).find(|code| code.ends_with("::regclass")).unwrap();
    let tables = LIBRARY_TABLES.into_iter().chain(OWN_TABLES);
    let checks = tables.map(|table| check.replace("invoices", table)).collect::<Vec<_>>().join(", ");
    format!("SELECT set_config('search_path', quote_ident($1) || ', {extension_schema}', true), {checks}")
}

async fn deliver(db: &Fixture, set_path: &str, tenant: &str) -> sqlx::Result<Outcome<()>> {
    let mut tx = db.app.begin().await?;
    sqlx::query(AssertSqlSafe(set_path)).bind(tenant).execute(&mut *tx).await?;
    let outcome = invoice_customer(&mut tx, tenant, "order-1").await?;
    tx.commit().await.map(|()| outcome)
}

async fn assert_refused(code: &str, deliver: impl AsyncFn() -> sqlx::Result<Outcome<()>>) {
    for result in join_all((0..16).map(|_| deliver())).await {
        assert_eq!(result.unwrap_err().as_database_error().unwrap().code().unwrap(), code);
    }
}

async fn assert_takes_effect_in_tenant_a(db: &Fixture, deliver: impl AsyncFn() -> sqlx::Result<Outcome<()>>) {
    try_join_all((0..16).map(|_| deliver())).await.unwrap();
    assert_eq!((db.count("tenant_a.invoices").await, db.count("tenant_a.processed_messages").await), (1, 1));
    assert_eq!((db.count("public.invoices").await, db.count("public.processed_messages").await), (0, 0));
}

#[tokio::test]
async fn a_join_on_citext_keeps_its_matches() {
    const TENANTS: [&str; 2] = ["tenant_a", "Tenant B"];
    for schema in ["public", "extensions"] {
        let db = with_citext_in(schema).await;
        for tenant in TENANTS {
            add_tenant(&db, tenant).await;
        }

        let set_path = set_path(schema);
        try_join_all((0..16).map(|copy| deliver(&db, &set_path, TENANTS[copy % 2]))).await.unwrap();
        for tenant in TENANTS {
            assert_eq!(db.count(&format!(r#""{tenant}".invoices"#)).await, 1, "{tenant}, with citext in {schema}");
        }
    }
}

#[tokio::test]
async fn a_tenant_is_refused_until_it_has_the_librarys_tables_and_its_own() {
    let db = with_citext_in("public").await;
    let set_path = set_path("public");
    let deliver = async || deliver(&db, &set_path, "tenant_a").await;
    assert_refused(INVALID_SCHEMA_NAME, &deliver).await;

    for missing in LIBRARY_TABLES.into_iter().chain(OWN_TABLES) {
        add_tenant(&db, "tenant_a").await;
        db.execute(&format!("DROP TABLE tenant_a.{missing}")).await;
        assert_refused(UNDEFINED_TABLE, &deliver).await;
        db.execute("DROP SCHEMA tenant_a CASCADE").await;
    }

    add_tenant(&db, "tenant_a").await;
    assert_takes_effect_in_tenant_a(&db, deliver).await;
}

/// The role has access to the tables in `public`.
#[tokio::test]
async fn a_role_is_refused_until_it_can_reach_the_tenants_schema() {
    let db = with_citext_in("public").await;
    add_tenant(&db, "tenant_a").await;
    db.execute(&recipe("tenants", "Switch roles", 0)).await;
    db.execute("GRANT ALL ON ALL TABLES IN SCHEMA public, tenant_a TO tenant_user").await;

    let set_path = set_path("public");
    let select_tenant = || sqlx::query(AssertSqlSafe(&*set_path)).bind("tenant_a");
    let deliver = async || {
        let mut tx = db.app.begin().await?;
        tx.execute(select_tenant()).await?;
        tx.execute("SET LOCAL ROLE tenant_user").await?;
        tx.execute(select_tenant()).await?;
        let outcome = invoice_customer(&mut tx, "tenant_a", "order-1").await?;
        tx.commit().await.map(|()| outcome)
    };
    assert_refused(INSUFFICIENT_PRIVILEGE, &deliver).await;

    db.execute("GRANT USAGE ON SCHEMA tenant_a TO tenant_user").await;
    assert_takes_effect_in_tenant_a(&db, deliver).await;
}
