//! What `migrate` says about unlogged tables, other collations, partitions and views.

use std::str::FromStr as _;

use idempotent_runtime::{migrate, migrate_in};
use servers::log;
use sqlx::PgPool;
use sqlx::postgres::PgConnectOptions;

use crate::suite::harness::World;
use crate::suite::harness::defects::{
    CLAIMS, NOT_BYTEWISE, NOT_DURABLE, POSITIONS, assert_no_defect, assert_reported_and_repaired,
};
use crate::suite::harness::tables::{self, assert_refused};

/// Replaces the claims with a local table, whatever `tests/engines` has made of them.
pub(super) async fn world_with_claims(definition: &str) -> World {
    let world = World::new().await;
    world.run(&format!("CREATE TABLE copy (LIKE processed_messages INCLUDING ALL) {definition}")).await;
    world.run("DROP TABLE processed_messages").await;
    world.run("ALTER TABLE copy RENAME TO processed_messages").await;
    world
}

#[tokio::test]
async fn an_unlogged_table_is_reported() {
    let world = world_with_claims("").await;
    for table in [CLAIMS, POSITIONS] {
        let change = format!("ALTER TABLE {} SET UNLOGGED", table.trim_matches('`'));
        assert_reported_and_repaired(&world, &change, table, NOT_DURABLE).await;
    }
}

#[tokio::test]
async fn an_unlogged_partition_is_reported() {
    let world = world_with_claims("PARTITION BY LIST (consumer)").await;
    let partitions = "
        CREATE TABLE middle PARTITION OF processed_messages DEFAULT PARTITION BY LIST (sender);
        CREATE TABLE \"Leaf\" PARTITION OF middle DEFAULT";
    assert_no_defect(&world, partitions).await;
    assert_reported_and_repaired(&world, "ALTER TABLE \"Leaf\" SET UNLOGGED", CLAIMS, NOT_DURABLE).await;
}

#[tokio::test]
async fn an_unlogged_table_behind_a_view_is_reported() {
    let world = world_with_claims("").await;
    let view = "ALTER TABLE processed_messages RENAME TO inbox; CREATE VIEW processed_messages AS TABLE inbox";
    assert_no_defect(&world, view).await;
    assert_reported_and_repaired(&world, "ALTER TABLE inbox SET UNLOGGED", CLAIMS, NOT_DURABLE).await;
}

#[tokio::test]
async fn an_unlogged_partition_behind_a_view_is_reported() {
    let world = world_with_claims("PARTITION BY LIST (consumer)").await;
    let view = "
        ALTER TABLE processed_messages RENAME TO inbox;
        CREATE VIEW processed_messages AS TABLE inbox;
        CREATE SCHEMA storage;
        CREATE TABLE storage.leaf PARTITION OF inbox DEFAULT";
    assert_no_defect(&world, view).await;
    assert_reported_and_repaired(&world, "ALTER TABLE storage.leaf SET UNLOGGED", CLAIMS, NOT_DURABLE).await;
}

#[tokio::test]
async fn a_collation_that_ignores_case_is_reported() {
    let world = world_with_claims("").await;
    world.run("CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false)").await;
    assert_reported_for_each_column(&world, "text COLLATE caseless").await;
}

async fn assert_reported_for_each_column(world: &World, column_type: &str) {
    for (table, reported) in [(tables::CLAIMS, CLAIMS), (tables::POSITIONS, POSITIONS)] {
        // Citus cannot alter the column by which a table is distributed.
        table.replace(world, table.columns, &table.key).await;
        for column in table.key {
            let change = format!("ALTER TABLE {} ALTER {column} TYPE {column_type}", table.name);
            assert_reported_and_repaired(world, &change, reported, NOT_BYTEWISE).await;
        }
    }
}

#[tokio::test]
async fn a_type_that_ignores_case_is_reported() {
    let world = world_with_claims("").await;
    world.run("CREATE EXTENSION citext").await;
    world.run("CREATE DOMAIN id AS citext").await;
    for column_type in ["citext", "id"] {
        assert_reported_for_each_column(&world, column_type).await;
    }
    assert_no_defect(&world, "ALTER TABLE processed_messages ALTER value TYPE citext").await;
}

/// The service's `search_path` starts with the tenant's schema, and that of whoever repairs it does not.
#[tokio::test]
async fn the_repair_names_the_tenants_schema() {
    let mut world = world_with_claims("").await;
    world.run("CREATE EXTENSION citext").await;
    migrate_in(&world.pool, "Tenant.\"a").await.unwrap();
    let schema = r#""Tenant.""a""#;
    let options = PgConnectOptions::from_str(world.database.direct_url()).unwrap();
    world.pool = PgPool::connect_with(options.options([("search_path", schema)])).await.unwrap();

    for (table, change, defect) in [
        (CLAIMS, "SET UNLOGGED", NOT_DURABLE),
        (POSITIONS, "SET UNLOGGED", NOT_DURABLE),
        (CLAIMS, "ALTER key TYPE citext", NOT_BYTEWISE),
        (POSITIONS, "ALTER entity TYPE citext", NOT_BYTEWISE),
    ] {
        let change = format!("ALTER TABLE {schema}.{} {change}", table.trim_matches('`'));
        assert_reported_and_repaired(&world, &change, table, defect).await;
    }
}

#[tokio::test]
async fn harmless_changes_are_not_reported() {
    let world = world_with_claims("").await;
    for change in [
        "ALTER TABLE processed_messages ALTER key TYPE varchar(255) COLLATE \"default\"",
        "CREATE UNLOGGED TABLE deleted AS TABLE processed_messages",
        "CREATE RULE audit AS ON DELETE TO processed_messages DO ALSO INSERT INTO deleted (key) VALUES (old.key)",
        "CREATE UNLOGGED TABLE archive () INHERITS (processed_messages)",
    ] {
        assert_no_defect(&world, change).await;
    }
}

/// An index on a partitioned table alone is invalid, as is one whose concurrent build has failed.
#[tokio::test]
async fn an_invalid_index_does_not_count() {
    let world = World::new().await;
    // Citus cannot rename a distributed table in a request that has several statements.
    world.run("ALTER TABLE processed_messages RENAME TO original").await;
    let invalid_indexes = "
        CREATE TABLE processed_messages (LIKE original) PARTITION BY LIST (consumer);
        CREATE TABLE leaf PARTITION OF processed_messages DEFAULT;
        CREATE UNIQUE INDEX ON ONLY processed_messages (consumer, sender, key);
        CREATE INDEX ON ONLY processed_messages (expires_at)";
    world.run(invalid_indexes).await;
    assert_refused(migrate(&world.pool).await, "no primary key", "an invalid key");

    assert_no_defect(&world, "ALTER TABLE processed_messages ADD PRIMARY KEY (key, consumer, sender)").await;
    let restored = "SELECT count(*) FROM pg_indexes WHERE tablename = 'leaf' AND indexdef LIKE '%(expires_at)'";
    assert_eq!(world.number(restored).await, 1);
}

#[tokio::test]
async fn a_view_needs_no_index_but_must_have_the_current_columns() {
    let world = world_with_claims("").await;
    for table in [tables::CLAIMS, tables::POSITIONS] {
        let name = table.name;
        let view =
            |columns| format!("CREATE OR REPLACE VIEW {name} AS SELECT {} FROM old_{name}", tables::quoted(columns));
        world.run(&format!("ALTER TABLE {name} RENAME TO old_{name}")).await;
        world.run(&view(table.format_1)).await;
        assert_refused(migrate(&world.pool).await, "no primary key", name);
        assert_no_defect(&world, &view(table.columns)).await;
        assert!(!log::has_line(&["cannot create the index"]), "{}", log::text());
    }
}

#[tokio::test]
async fn a_dropped_column_does_not_make_format_1_foreign() {
    let world = world_with_claims("").await;
    let change =
        "ALTER TABLE processed_messages DROP token, DROP processed_at; DROP TABLE processed_messages_positions";
    assert_no_defect(&world, change).await;
    assert!(world.deliver("m").await.unwrap().is_processed());
}
