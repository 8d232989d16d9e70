//! The SQL files, applied by sqlx's migrator without `migrate`.

use idempotent_runtime::migrate;
use sqlx::Sqlite;

use crate::golden::format2::deliver_all;
use crate::harness::{Engine, TestDb, allow_deliveries, assert_fixture_is_effective, migrator};

test_on_all_databases!(files_create_the_released_tables, files_upgrade_as_migrate_does, files_keep_format_2_as_it_is);

async fn files_create_the_released_tables<DB: Engine>() {
    let (released, db) = (TestDb::<DB>::load("format2").await, TestDb::<DB>::empty().await);
    migrator::<DB>().await.run(&db.pool).await.unwrap();
    allow_deliveries().await;
    assert_eq!(deliver_all(&db.pool).await.unwrap(), ["processed"; 17]);
    assert_eq!(db.run(DB::DESCRIBE).await, released.run(DB::DESCRIBE).await);
}

async fn files_upgrade_as_migrate_does<DB: Engine>() {
    let (migrated, db) = (TestDb::<DB>::load("format1").await, TestDb::<DB>::load("format1").await);
    migrate(&migrated.pool).await.unwrap();
    migrator::<DB>().await.run(&db.pool).await.unwrap();
    assert_eq!(snapshot(&db).await, snapshot(&migrated).await);
    assert_fixture_is_effective(&db.pool).await;
}

async fn files_keep_format_2_as_it_is<DB: Engine>() {
    let db = TestDb::<DB>::load("format2").await;
    let before = snapshot(&db).await;
    migrator::<DB>().await.run(&db.pool).await.unwrap();
    assert_eq!(snapshot(&db).await, before);
    assert_fixture_is_effective(&db.pool).await;
}

async fn snapshot<DB: Engine>(db: &TestDb<DB>) -> [Vec<String>; 3] {
    let other_columns = "
        SELECT token, processed_at, expires_at FROM processed_messages ORDER BY 1, 2, 3;
        SELECT token, updated_at FROM processed_messages_positions WHERE consumer <> '' ORDER BY 1, 2";
    [db.contents().await, db.run(other_columns).await, db.run(DB::DESCRIBE).await]
}

#[tokio::test]
async fn sqlite_files_fail_rather_than_lose_something() {
    for (change, message) in [
        ("ALTER TABLE processed_messages ADD note", "remove the column note"),
        ("CREATE INDEX mine ON processed_messages_positions (number)", "remove the index mine"),
        ("CREATE TRIGGER mine AFTER DELETE ON processed_messages BEGIN SELECT 1; END", "remove the trigger mine"),
        ("ALTER TABLE processed_messages RENAME TO other", "is taken on other"),
    ] {
        let db = TestDb::<Sqlite>::load("format2").await;
        db.run(change).await;
        let error = migrator::<Sqlite>().await.run(&db.pool).await.unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
    }
}
