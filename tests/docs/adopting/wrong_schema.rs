//! An import whose pool lacks the tenant's path, in a service whose tenants all have the library's tables.

use idempotent_runtime::{Claim, Error, Outcome, deliver, migrate_in};
use sqlx::PgPool;

use super::ids;
use crate::harness::fixture::{Fixture, app_url, recipe};
use crate::runbook::listings::url_with_path;

/// Both tenants have processed an order with the same id.
async fn two_tenants() -> Fixture {
    let db = Fixture::new().await;
    db.execute("DROP TABLE processed_messages, processed_messages_positions").await;
    db.execute("INSERT INTO processed_orders VALUES ('7')").await;
    for schema in ["tenant_a", "tenant_b"] {
        migrate_in(&db.owner, schema).await.unwrap();
        db.execute(&format!("CREATE TABLE {schema}.processed_orders AS TABLE processed_orders")).await;
        db.execute(&recipe("tenants", "Tables in each schema", 0).replace("tenant_a", schema)).await;
    }
    db
}

/// The page's check, in the first tenant's schema.
async fn redeliver(db: &Fixture) -> Outcome<()> {
    let claim = Claim::of("shop.fulfil", &[("id", &"7")]).unwrap();
    deliver(&db.app_with_path("tenant_a"), &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap()
}

#[tokio::test]
async fn an_import_fails_until_it_has_the_path() {
    let db = two_tenants().await;
    let error = ids::import(&db.app).await.unwrap_err();
    std::assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");

    let with_path = PgPool::connect(&url_with_path(&app_url(db.database.direct_url()))).await.unwrap();
    assert_eq!(ids::import(&with_path).await.unwrap(), [""; 0]);
    assert_eq!(redeliver(&db).await, Outcome::Duplicate);
}

#[tokio::test]
async fn only_the_check_shows_an_import_into_another_tenants_schema() {
    let db = two_tenants().await;
    assert_eq!(ids::import(&db.app_with_path("tenant_b")).await.unwrap(), [""; 0]);
    assert_eq!(redeliver(&db).await, Outcome::Processed(()));
}
