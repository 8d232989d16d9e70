//! The recipes of the tenants page.

use crate::fixture::{Fixture, code_spans, page, recipe, section};

include_page!("tenants");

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
    let grant_claims = recipe("tenants", "Switch roles", 1);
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
    db.execute(&recipe("tenants", "Switch roles", 1)).await;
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
    db.execute(&recipe("tenants", "Switch roles", 1).replace("tenant_user", "app_client")).await;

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
