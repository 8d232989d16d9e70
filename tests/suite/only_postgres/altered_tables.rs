//! What `migrate` says about unlogged tables, other collations, partitions and views.

use crate::suite::altered_tables::{
    CLAIMS, NOT_BYTEWISE, NOT_DURABLE, POSITIONS, assert_no_defect, assert_reported_and_repaired,
};
use crate::suite::harness::World;

/// Replaces the claims with a local table, whatever `tests/engines` has made of them.
async fn world_with_claims(definition: &str) -> World {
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
async fn a_collation_that_ignores_case_is_reported() {
    let world = world_with_claims("").await;
    world.run("CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false)").await;
    let change = "ALTER TABLE processed_messages ALTER key TYPE text COLLATE caseless";
    assert_reported_and_repaired(&world, change, CLAIMS, NOT_BYTEWISE).await;
}

#[tokio::test]
async fn a_type_that_ignores_case_is_reported() {
    let world = world_with_claims("").await;
    world.run("CREATE EXTENSION citext").await;
    world.run("CREATE DOMAIN id AS citext").await;
    for (table, column) in [(CLAIMS, "sender TYPE citext"), (CLAIMS, "key TYPE id"), (POSITIONS, "entity TYPE citext")]
    {
        let change = format!("ALTER TABLE {} ALTER {column}", table.trim_matches('`'));
        assert_reported_and_repaired(&world, &change, table, NOT_BYTEWISE).await;
    }
    assert_no_defect(&world, "ALTER TABLE processed_messages ALTER value TYPE citext").await;
}

#[tokio::test]
async fn harmless_changes_are_not_reported() {
    let world = world_with_claims("").await;
    for change in [
        "ALTER TABLE processed_messages ALTER key TYPE varchar(255) COLLATE \"default\"",
        "CREATE UNLOGGED TABLE deleted AS TABLE processed_messages",
        "CREATE RULE audit AS ON DELETE TO processed_messages DO ALSO INSERT INTO deleted (key) VALUES (old.key)",
    ] {
        assert_no_defect(&world, change).await;
    }
}
