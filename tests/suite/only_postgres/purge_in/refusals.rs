//! Without the tables of its schema, `purge_in` fails and deletes nothing.

use std::assert_matches;

use idempotent_runtime::{migrate_in, purge_in};
use sqlx::PgPool;
use sqlx::postgres::PgConnectOptions;

use super::{add_tenant, claims, on_delete};
use crate::suite::harness::World;
use crate::suite::harness::tables::assert_refused;

/// Returns a database in which `public` and `tenant` each have four claims, of which three have expired.
async fn world() -> World {
    let world = World::new().await;
    add_tenant(&world, "public", 3).await;
    add_tenant(&world, "tenant", 3).await;
    world
}

async fn assert_not_migrated(world: &World, pool: &PgPool, schema: &str) {
    let result = purge_in(pool, schema).await;
    let text = result.as_ref().expect_err(schema).to_string();
    assert_refused(result, &format!("{schema:?}"), schema);
    assert!(["USAGE", "guide::tenants", "migrate_in"].iter().all(|name| text.contains(name)), "{text}");
    assert!(!text.replace("migrate_in", "").contains("migrate"), "{text}");
    assert_eq!(claims(world, "public").await, 4, "{schema}");
}

/// Connects with a role that every server has, and that has only the service's rights on the tables.
async fn restricted_pool(world: &World) -> PgPool {
    for schema in ["public", "tenant"] {
        world.run(&format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {schema}.processed_messages TO pg_monitor")).await;
    }
    let options: PgConnectOptions = world.database.direct_url().parse().unwrap();
    PgPool::connect_lazy_with(options.options([("role", "pg_monitor")]))
}

#[tokio::test]
async fn a_name_that_migrate_in_refuses_gets_the_same_error() {
    let world = world().await;
    for schema in ["", &"\u{e9}".repeat(32), "tenant\0", "$user", "pg_temp"] {
        let error = purge_in(&world.pool, schema).await.expect_err(schema);
        assert_matches!(error, sqlx::Error::InvalidArgument(_));
        assert_eq!(error.to_string(), migrate_in(&world.pool, schema).await.unwrap_err().to_string());
    }
}

#[tokio::test]
async fn a_missing_or_empty_schema_is_refused() {
    let world = world().await;
    world.run("CREATE SCHEMA empty").await;
    for schema in ["missing", "Tenant", "tenant,public", "empty"] {
        assert_not_migrated(&world, &world.pool, schema).await;
    }
    assert_eq!(claims(&world, "tenant").await, 4);
}

#[tokio::test]
async fn an_outdated_or_foreign_table_is_refused() {
    let world = world().await;
    for (schema, change) in [("outdated", "DROP token, DROP processed_at"), ("another", "RENAME consumer TO topic")] {
        add_tenant(&world, schema, 3).await;
        world.run(&format!("ALTER TABLE {schema}.processed_messages {change}")).await;
        assert_not_migrated(&world, &world.pool, schema).await;
        assert_eq!(claims(&world, schema).await, 4, "{schema}");
    }
}

#[tokio::test]
async fn a_restricted_account_needs_usage() {
    let world = world().await;
    let pool = restricted_pool(&world).await;
    assert_not_migrated(&world, &pool, "tenant").await;

    world.run("GRANT USAGE ON SCHEMA tenant TO pg_monitor").await;
    assert_eq!(purge_in(&pool, "tenant").await.unwrap(), 3);
}

#[tokio::test]
async fn a_schema_that_disappears_between_batches_is_refused() {
    let world = world().await;
    on_delete(&world, "IF OLD.key = 'old1' THEN ALTER SCHEMA tenant RENAME TO gone; END IF").await;
    assert_not_migrated(&world, &world.pool, "tenant").await;
    assert_eq!(claims(&world, "gone").await, 1);
}
