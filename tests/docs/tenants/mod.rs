//! The recipes of the tenants page.

mod extensions;
mod one_tenant_move;
mod pooled_move;
mod repairs;
mod schema_move;

use std::assert_matches;

use idempotent_runtime::{Error, testing};
use sqlx::AssertSqlSafe;

use crate::harness::fixture::{Fixture, code_spans, grants, page, recipe, section};

include_page!("tenants");

/// Gives a role the rights on the library's tables.
fn grants_to(role: &str) -> String {
    grants().replace("TO app", &format!("TO {role}"))
}

#[tokio::test]
async fn row_level_security_separates_tenants_with_the_same_key() {
    let policy = recipe("tenants", "Row-level security", 0);
    let db = Fixture::new().await;
    db.execute("INSERT INTO invoices (tenant, order_id) VALUES ('other', 'order-1')").await;
    db.execute(&policy).await;

    for tenant in ["a", "o'brien"] {
        assert_eq!(on_order(&db.app, tenant, "order-1").await.unwrap(), Outcome::Processed(()));
        assert_eq!(on_order(&db.app, tenant, "order-1").await.unwrap(), Outcome::Duplicate);
    }

    db.purge_after_days(36_499).await;
    assert_eq!(on_order(&db.app, "a", "order-1").await.unwrap(), Outcome::Duplicate);

    let mut tx = begin_for_tenant(&db.app, "a").await.unwrap();
    create_invoice(&mut tx, "other", "order-2").await.unwrap_err();
    let visible: Vec<String> = sqlx::query_scalar("SELECT tenant FROM invoices").fetch_all(&mut *tx).await.unwrap();
    assert_eq!(visible, ["a"]);
    tx.commit().await.unwrap();
    assert_eq!(db.count("processed_messages").await, 2);
}

#[tokio::test]
async fn a_role_needs_grants_only_if_it_makes_the_claim() {
    let policy = recipe("tenants", "Row-level security", 0);
    let role = recipe("tenants", "Switch roles", 0);
    let grant_claims = grants_to("tenant_user");
    let db = Fixture::new().await;
    db.execute(&policy).await;
    db.execute(&role).await;
    assert_eq!(invoice_as_tenant(&db.app, "a", "order-1").await.unwrap(), Outcome::Processed(1));
    db.purge_after_days(36_499).await;
    assert_eq!(invoice_as_tenant(&db.app, "a", "order-1").await.unwrap(), Outcome::Replayed(1));

    let join_as_role = async || {
        let mut tx = begin_for_tenant(&db.app, "a").await?;
        sqlx::query("SET LOCAL ROLE tenant_user").execute(&mut *tx).await?;
        create_invoice(&mut tx, "a", "order-2").await?;
        tx.commit().await
    };
    join_as_role().await.unwrap_err();
    db.execute(&grant_claims).await;
    join_as_role().await.unwrap();
    assert_eq!(db.count("invoices").await, 2);
}

#[tokio::test]
async fn a_role_reaches_other_tenants_claims_only_with_the_grant() {
    let db = Fixture::new().await;
    db.execute(&recipe("tenants", "Row-level security", 0)).await;
    db.execute(&recipe("tenants", "Switch roles", 0)).await;
    invoice_as_tenant(&db.app, "a", "order-1").await.unwrap();

    let take_values_as_b = async || {
        let mut tx = begin_for_tenant(&db.app, "b").await?;
        sqlx::query("SET LOCAL ROLE tenant_user").execute(&mut *tx).await?;
        sqlx::query_scalar::<_, String>("DELETE FROM processed_messages RETURNING value").fetch_all(&mut *tx).await
    };
    assert!(take_values_as_b().await.unwrap_err().to_string().contains("permission denied"));
    db.execute(&grants_to("tenant_user")).await;
    assert_eq!(take_values_as_b().await.unwrap(), ["1"]);
}

#[tokio::test]
async fn a_role_of_the_services_own_joins_under_the_clients_policies_and_hides_the_claims() {
    let page = page("tenants");
    let create_role = code_spans(section(&page, "Switch roles")).find(|code| code.starts_with("CREATE ROLE")).unwrap();
    let db = Fixture::new().await;
    db.execute("CREATE ROLE authenticated NOINHERIT; GRANT SELECT, INSERT ON invoices TO authenticated").await;
    db.execute(&recipe("tenants", "Row-level security", 0).replace("USING", "TO authenticated USING")).await;
    db.execute(create_role).await;
    db.execute(&grants_to("app_client")).await;

    let begin_as = async |role: &str| {
        let mut tx = begin_for_tenant(&db.app, "a").await.unwrap();
        sqlx::query("SELECT set_config('role', $1, true)").bind(role).execute(&mut *tx).await.unwrap();
        tx
    };
    let invoice = async |tenant: &str, order: &str| {
        let mut tx = begin_as("app_client").await;
        let outcome = create_invoice(&mut tx, tenant, order).await?;
        tx.commit().await.map(|()| outcome)
    };
    let assert_denied = |error: sqlx::Error| assert_eq!(error.as_database_error().unwrap().code().unwrap(), "42501");

    // The caller's failure takes the handler's work with it.
    let mut tx = begin_as("app_client").await;
    create_invoice(&mut tx, "a", "order-1").await.unwrap();
    tx.rollback().await.unwrap();
    let copies = futures_util::future::try_join_all((0..16).map(|_| invoice("a", "order-1"))).await.unwrap();
    assert_eq!(copies.iter().filter(|outcome| outcome.is_processed()).count(), 1);
    assert_denied(invoice("b", "order-1").await.unwrap_err());
    assert_eq!((db.count("invoices").await, db.count("processed_messages").await), (1, 1));

    for read in ["TABLE processed_messages", "TABLE processed_messages_positions"] {
        assert_denied(sqlx::query(read).execute(&mut *begin_as("authenticated").await).await.unwrap_err());
    }
    assert_eq!(db.count("pg_roles WHERE pg_has_role('authenticated', oid, 'MEMBER')").await, 1);

    db.execute("CREATE POLICY by_name ON invoices AS RESTRICTIVE USING (current_user = 'authenticated')").await;
    assert_denied(invoice("a", "order-2").await.unwrap_err());
    db.execute("ALTER POLICY by_name ON invoices USING (current_user IN ('authenticated', 'app_client'))").await;
    assert!(invoice("a", "order-2").await.unwrap().is_processed());
}

#[tokio::test]
async fn each_schema_keeps_and_purges_its_own_claims() {
    let grant_schema = recipe("tenants", "Tables in each schema", 0);
    let db = Fixture::new().await;
    for schema in ["tenant_a", "Tenant B"] {
        let quoted = format!("\"{schema}\"");
        idempotent_runtime::migrate_in(&db.owner, schema).await.unwrap();
        db.execute(&format!("CREATE TABLE {quoted}.invoices (LIKE invoices INCLUDING ALL)")).await;
        db.execute(&grant_schema.replace("tenant_a", &quoted)).await;

        for expected in [Outcome::Processed(()), Outcome::Duplicate] {
            let mut tx = begin_in_schema(&db.app, schema).await.unwrap();
            assert_eq!(create_invoice(&mut tx, "same", "order-1").await.unwrap(), expected);
            tx.commit().await.unwrap();
        }
        db.execute(&format!("UPDATE {quoted}.processed_messages SET expires_at = '2020-01-01'")).await;
    }

    assert_eq!(idempotent_runtime::purge_in(&db.app, "Tenant B").await.unwrap(), 1);
    assert_eq!(db.count("tenant_a.processed_messages").await, 1);
    assert_eq!(db.count("public.processed_messages").await, 0);
}

#[tokio::test]
async fn with_one_set_of_tables_migrate_in_hides_a_tenants_claims() {
    let db = Fixture::new().await;
    db.execute("CREATE SCHEMA tenant_a").await;
    db.execute("ALTER DEFAULT PRIVILEGES IN SCHEMA tenant_a GRANT ALL ON TABLES TO app").await;
    db.execute(&recipe("tenants", "Tables in each schema", 0)).await;
    let tenant = db.app_with_path("tenant_a,public");
    on_order(&tenant, "a", "order-1").await.unwrap();

    idempotent_runtime::migrate(&db.app).await.unwrap();
    assert_eq!(on_order(&tenant, "a", "order-1").await.unwrap(), Outcome::Duplicate);
    idempotent_runtime::migrate_in(&db.owner, "tenant_a").await.unwrap();
    let restarted = db.app_with_path("tenant_a,public");
    assert_eq!(on_order(&restarted, "a", "order-1").await.unwrap(), Outcome::Processed(()));
}

/// The tenant's path also reaches the tables in `public`, to which the role has access.
#[tokio::test]
async fn a_role_claims_in_the_tenants_schema_only_with_usage_and_rights_on_its_tables() {
    let grant_claims = grants_to("tenant_user");
    let schema_in_use = recipe("runbook", "New tables hide the old ones", 2);
    let db = Fixture::new().await;
    db.execute(&recipe("tenants", "Switch roles", 0)).await;
    db.execute(&grant_claims).await;
    idempotent_runtime::migrate_in(&db.owner, "tenant_a").await.unwrap();
    db.execute(&recipe("tenants", "Tables in each schema", 0)).await;

    let service = db.app_with_path("tenant_a,public");
    let begin_as_role = async || service.begin_with("BEGIN; SET LOCAL ROLE tenant_user").await.unwrap();
    let find_schema = async || -> String {
        sqlx::query_scalar(AssertSqlSafe(&*schema_in_use)).fetch_one(&mut *begin_as_role().await).await.unwrap()
    };
    let invoice = async |order: &str| {
        let mut tx = begin_as_role().await;
        let outcome = create_invoice(&mut tx, "a", order).await?;
        tx.commit().await.map(|()| outcome)
    };
    let claims = async || (db.count("public.processed_messages").await, db.count("tenant_a.processed_messages").await);

    invoice("order-1").await.unwrap();
    assert_eq!((find_schema().await.as_str(), claims().await), ("public", (1, 0)));

    db.execute("GRANT USAGE ON SCHEMA tenant_a TO tenant_user").await;
    assert_eq!(invoice("order-2").await.unwrap_err().as_database_error().unwrap().code().unwrap(), "42501");

    db.execute(&grant_claims.replace("processed_", "tenant_a.processed_")).await;
    let copies = futures_util::future::try_join_all((0..16).map(|_| invoice("order-2"))).await.unwrap();
    assert_eq!(copies.iter().filter(|outcome| outcome.is_processed()).count(), 1);
    assert_eq!((find_schema().await.as_str(), claims().await), ("tenant_a", (1, 1)));
}

#[idempotent(consumer = "tenants.invoice_all", key = "{order}", each = "order in orders", join)]
async fn invoice_all(tx: &mut PgTransaction<'_>, orders: Vec<String>) -> sqlx::Result<()> {
    let insert = "INSERT INTO public.invoices (order_id) SELECT unnest($1)";
    sqlx::query(insert).bind(orders).execute(&mut **tx).await.map(drop)
}

#[tokio::test]
async fn each_joins_in_the_tenants_schema_and_is_checked_on_a_pool_with_that_path() {
    let db = Fixture::new().await;
    idempotent_runtime::migrate_in(&db.owner, "tenant_a").await.unwrap();
    db.execute(&recipe("tenants", "Tables in each schema", 0)).await;
    let invoice = async |pool: &PgPool, order: String| {
        let mut tx = begin_in_schema(pool, "tenant_a").await?;
        let mut batch = invoice_all(&mut tx, vec![order]).await?;
        tx.commit().await.map(|()| batch.outcomes.remove(0))
    };
    assert!(invoice(&db.app, "order-1".to_owned()).await.unwrap().is_processed());

    let stored = "claim consumer=tenants.invoice_all key=order-1\n";
    assert_eq!(testing::stored(&db.app).await.unwrap(), "");
    assert_eq!(testing::stored(&db.app_with_path("tenant_a")).await.unwrap(), stored);
    testing::check(&db.owner, async |number| invoice(&db.owner, number.to_string()).await).await.unwrap();
}

#[tokio::test]
async fn a_delivery_that_finds_no_tables_names_the_tenants_page_before_migrate() {
    let db = Fixture::new().await;
    idempotent_runtime::migrate_in(&db.owner, "without_usage").await.unwrap();
    for schema in ["missing", "without_usage"] {
        let mut tx = begin_in_schema(&db.app, schema).await.unwrap();
        let error = create_invoice(&mut tx, "a", "order-1").await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
        let text = error.to_string();
        assert!(text.find("guide::tenants").expect(&text) < text.find("migrate(").expect(&text), "{text}");
    }
}
