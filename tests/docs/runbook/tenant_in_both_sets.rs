//! The steps for moving a tenant to its own tables, also if it has already used both those and the shared ones.

use idempotent_runtime::{Claim, deliver, migrate_in};
use sqlx::{AssertSqlSafe, Executor as _, Row as _};

use crate::harness::fixture::{Fixture, recipe};

/// Starts an instance with that path, and delivers the tenant's first `count` messages to both of its handlers.
async fn serve(db: &Fixture, path: &str, tenant: &str, count: i64) {
    let pool = db.app_with_path(path);
    for id in 0..count {
        let claims = [
            (Claim::new("billing.credit", id), format!("credit {id}")),
            (Claim::in_sequence("ledger.book", 7, id), format!("book {id}")),
        ];
        for (claim, effect) in claims {
            let insert =
                sqlx::query("INSERT INTO invoices (tenant, order_id) VALUES ($1, $2)").bind(tenant).bind(effect);
            deliver(&pool, &claim.unwrap().sender(tenant), async |tx| insert.execute(&mut **tx).await).await.unwrap();
        }
    }
}

/// Returns the number of a tenant's effects, and how many of them differ.
async fn effects(db: &Fixture, tenant: &str) -> (i64, i64) {
    let count = "SELECT count(*), count(DISTINCT order_id) FROM invoices WHERE tenant = $1";
    sqlx::query_as(count).bind(tenant).fetch_one(&db.app).await.unwrap()
}

fn for_tenant_a(sql: &str) -> String {
    sql.replace("billing.processed", "tenant_a.processed").replace("book')", "book') AND sender = 'tenant_a'")
}

async fn create_tables(db: &Fixture) {
    migrate_in(&db.owner, "tenant_a").await.unwrap();
    db.execute(&recipe("tenants", "Tables in each schema", 0)).await;
}

/// Lets `tenant_a` use both sets, and then takes the steps for moving it, up to the start of the service.
async fn repaired() -> Fixture {
    let db = Fixture::new().await;
    serve(&db, "tenant_a,public", "tenant_a", 2).await;
    serve(&db, "tenant_b,public", "tenant_b", 2).await;
    create_tables(&db).await;
    serve(&db, "tenant_a,public", "tenant_a", 1).await;
    assert_eq!(effects(&db, "tenant_a").await, (6, 4));

    create_tables(&db).await;
    let doubled = recipe("runbook", "New tables hide the old ones", 0);
    let rows = db.owner.fetch_all(AssertSqlSafe(for_tenant_a(&doubled))).await.unwrap();
    assert_eq!(rows.iter().map(|row| row.get(2)).collect::<Vec<&str>>(), ["0"]);
    db.execute("DELETE FROM invoices WHERE id NOT IN (SELECT max(id) FROM invoices GROUP BY tenant, order_id)").await;
    db.execute(&for_tenant_a(&recipe("runbook", "New tables hide the old ones", 1))).await;
    db
}

#[tokio::test]
async fn changing_only_the_tenants_path_leaves_one_effect_of_each_message() {
    let db = repaired().await;
    for tenant in ["tenant_a", "tenant_b"] {
        for count in [2, 3, 3] {
            serve(&db, &format!("{tenant},public"), tenant, count).await;
        }
        assert_eq!(effects(&db, tenant).await, (6, 6), "{tenant}");
    }
}

#[tokio::test]
async fn changing_the_whole_services_path_runs_the_other_tenants_messages_again() {
    let db = repaired().await;
    serve(&db, "tenant_a,public", "tenant_b", 2).await;
    assert_eq!(effects(&db, "tenant_b").await, (8, 4));
}

#[tokio::test]
async fn moving_a_tenant_delivers_nothing_to_its_empty_tables() {
    let db = Fixture::new().await;
    for tenant in ["tenant_a", "tenant_b"] {
        serve(&db, &format!("{tenant},public"), tenant, 2).await;
    }

    create_tables(&db).await;
    db.execute(&for_tenant_a(&recipe("runbook", "New tables hide the old ones", 1))).await;

    for tenant in ["tenant_a", "tenant_b"] {
        serve(&db, &format!("{tenant},public"), tenant, 3).await;
        assert_eq!(effects(&db, tenant).await, (6, 6), "{tenant}");
    }
    assert_eq!(db.count("tenant_a.processed_messages").await, 3);
}
