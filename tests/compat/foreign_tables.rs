//! Tables that have the library's names, but belong to someone else.

use idempotent_runtime::{migrate, purge};

use crate::harness::{Engine, TestDb, assert_fixture_is_effective, assert_not_migrated, migrator};

test_on_all_databases!(
    migrations_change_nothing,
    purge_deletes_nothing,
    the_expiry_index_is_created_after_a_foreign_table_is_renamed,
    a_missing_expiry_index_is_restored,
    additional_columns_do_not_make_format_2_foreign,
);

const UNRELATED: &str = "id integer, expires_at timestamp, PRIMARY KEY (expires_at)";
/// Has all that the statements of `purge` need.
const SIMILAR: &str = "consumer varchar(9) DEFAULT '', sender varchar(9) DEFAULT '', `key` varchar(9) DEFAULT '',
    expires_at timestamp, payload text, PRIMARY KEY (consumer, sender, `key`)";

async fn with_foreign_table<DB: Engine>(name: &str, columns: &str) -> TestDb<DB> {
    let db = TestDb::<DB>::empty().await;
    let columns = if DB::NAME == "MySQL" { columns.to_owned() } else { columns.replace('`', "") };
    db.run(&format!("CREATE TABLE {name} ({columns}); INSERT INTO {name} (expires_at) VALUES ('2001-01-01')")).await;
    db
}

async fn migrations_change_nothing<DB: Engine>() {
    for (name, columns) in [
        ("processed_messages", UNRELATED),
        ("processed_messages", SIMILAR),
        ("processed_messages_positions", UNRELATED),
    ] {
        let db = with_foreign_table::<DB>(name, columns).await;
        let snapshot = format!("SELECT * FROM {name}; {}", DB::DESCRIBE);
        let before = db.run(&snapshot).await;

        let error = migrate(&db.pool).await.unwrap_err();
        assert_eq!(db.run(&snapshot).await, before);
        assert_not_migrated(&error, &format!("`{name}` does not belong"));
        assert_not_migrated(&error, "rename it");

        let error = migrator::<DB>().await.run(&db.pool).await.unwrap_err();
        assert_eq!(db.run(&snapshot).await, before);
        assert!(error.to_string().contains(&format!("{name} does not belong")), "{error}");
    }
}

async fn purge_deletes_nothing<DB: Engine>() {
    for columns in [SIMILAR, UNRELATED] {
        let db = with_foreign_table::<DB>("processed_messages", columns).await;
        db.run("CREATE INDEX expires_at ON processed_messages (expires_at)").await;
        let result = purge(&db.pool).await;
        assert_eq!(db.run("SELECT count(*) FROM processed_messages").await, ["1"]);
        assert_not_migrated(&result.unwrap_err(), "does not belong");
    }
}

/// The renamed table keeps the names of its primary key, and of the index that format 2 added to it.
async fn the_expiry_index_is_created_after_a_foreign_table_is_renamed<DB: Engine>() {
    let db = with_foreign_table::<DB>("processed_messages", UNRELATED).await;
    db.run("CREATE INDEX processed_messages_expires_at ON processed_messages (expires_at)").await;
    db.run("CREATE INDEX processed_messages_expires_at_2 ON processed_messages (id)").await;
    db.run("ALTER TABLE processed_messages RENAME TO theirs").await;
    for _ in 0..2 {
        migrate(&db.pool).await.unwrap();
        assert_eq!(db.expiry_indexes().await, 1);
    }
    assert_eq!(purge(&db.pool).await.unwrap(), 0);
    assert_eq!(db.run("SELECT count(*) FROM theirs").await, ["1"]);
}

async fn a_missing_expiry_index_is_restored<DB: Engine>() {
    let db = TestDb::<DB>::load("format2").await;
    db.run(DB::DROP_EXPIRY_INDEX).await;
    migrate(&db.pool).await.unwrap();
    assert_eq!(db.expiry_indexes().await, 1);
    assert_fixture_is_effective(&db.pool).await;
}

async fn additional_columns_do_not_make_format_2_foreign<DB: Engine>() {
    let db = TestDb::<DB>::load("format2").await;
    db.run("ALTER TABLE processed_messages ADD note text; ALTER TABLE processed_messages_positions ADD note text")
        .await;
    migrate(&db.pool).await.unwrap();
    assert_fixture_is_effective(&db.pool).await;
}
