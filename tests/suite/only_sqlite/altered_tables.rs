//! What `migrate` says about a table that was recreated with other columns.

use idempotent_runtime::migrate;

use crate::CREATE_TABLES;
use crate::suite::harness::defects::{CLAIMS, NOT_BYTEWISE, POSITIONS, assert_no_defect, only_defect};
use crate::suite::harness::tables::{self, assert_refused};
use crate::suite::harness::{World, beginning_with};

async fn world_with(original: &str, replacement: &str) -> World {
    assert!(CREATE_TABLES.contains(original));
    let world = World::new().await;
    world.run("DROP TABLE processed_messages; DROP TABLE processed_messages_positions").await;
    world.run(&CREATE_TABLES.replace(original, replacement)).await;
    world
}

#[tokio::test]
async fn a_key_that_ignores_case_or_leading_zeros_is_reported() {
    for (original, replacement, table, column) in [
        ("key          text", "key text COLLATE NOCASE", CLAIMS, "key"),
        ("key          text", "key string", CLAIMS, "key"),
        ("KEY (key, consumer, sender)", "KEY (key, consumer, sender COLLATE nocase)", CLAIMS, "sender"),
        ("consumer     text", "consumer text COLLATE RTRIM", CLAIMS, "consumer"),
        ("consumer   text", "consumer integer", POSITIONS, "consumer"),
        ("sender     text", "sender real", POSITIONS, "sender"),
        ("entity     text", "entity text COLLATE NOCASE", POSITIONS, "entity"),
    ] {
        let repair = only_defect(&world_with(original, replacement).await, table, NOT_BYTEWISE).await;
        assert!(repair.contains(&format!("`{column}` is `text`")) && repair.contains("BINARY"), "{repair}");
    }
}

#[tokio::test]
async fn harmless_changes_are_not_reported() {
    for key in ["key VARCHAR(255) COLLATE binary", "key"] {
        let world = world_with("key          text", key).await;
        assert_no_defect(&world, "CREATE INDEX search ON processed_messages (key COLLATE NOCASE)").await;
    }
}

/// SQLite reports the standard types in capitals, and others as they were written.
#[tokio::test]
async fn a_case_sensitive_like_changes_no_verdict() {
    for (key, is_healthy) in
        [("key text", true), ("key VARCHAR(255)", true), ("key Clob", true), ("key BLOB", true), ("key STRING", false)]
    {
        let mut world = world_with("key          text", key).await;
        world.pool = beginning_with("PRAGMA case_sensitive_like = ON").connect(world.database.url()).await.unwrap();
        if is_healthy {
            assert_no_defect(&world, "").await;
        } else {
            only_defect(&world, CLAIMS, NOT_BYTEWISE).await;
        }
    }
}

#[tokio::test]
async fn a_table_is_recognised_whatever_the_case_of_its_name() {
    let world = world_with("messages (\n    consumer     text", "MESSAGES (consumer text COLLATE NOCASE").await;
    only_defect(&world, CLAIMS, NOT_BYTEWISE).await;
}

/// The upgrade rebuilds both tables.
#[tokio::test]
async fn an_upgrade_that_would_lose_the_applications_data_is_refused() {
    for (old, other) in [(tables::CLAIMS, tables::POSITIONS), (tables::POSITIONS, tables::CLAIMS)] {
        for (change, obstacle) in [
            (format!("ALTER TABLE {} ADD note text", other.name), "remove the column note"),
            (format!("CREATE TABLE notes (id REFERENCES {})", other.name), "remove the foreign key of notes"),
        ] {
            let world = World::new().await;
            old.replace(&world, old.format_1, &old.key).await;
            world.run(&change).await;
            assert_refused(migrate(&world.pool).await, obstacle, &change);
        }
    }
}
