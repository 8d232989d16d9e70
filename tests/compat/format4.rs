//! The data of format 4.

use idempotent_runtime::{migrate, purge};

use crate::golden::format4::{NAMES, deliver_all};
use crate::harness::{Engine, TestDb, assert_not_migrated};

test_on_all_databases!(stored_names_reveal_a_rename, stored_rows_stay_effective, new_rows_equal_the_released_ones);

/// The fixture has none of this program's other handlers, so each of them looks like the renamed `retired`.
async fn stored_names_reveal_a_rename<DB: Engine>() {
    let db = TestDb::<DB>::load("format4").await;
    let error = migrate(&db.pool).await.unwrap_err();
    assert_not_migrated(&error, r#"`consumer = "tests.retired"`"#);
    assert!(!error.to_string().contains("tests.wind_up"), "{error}");
}

async fn stored_rows_stay_effective<DB: Engine>() {
    let db = TestDb::<DB>::load("format4").await;
    db.run("DELETE FROM processed_messages_positions WHERE entity = 'tests.retired'").await;
    let before = (db.run(DB::DESCRIBE).await, db.contents().await, records(&db).await);
    migrate(&db.pool).await.unwrap();
    assert_eq!(purge(&db.pool).await.unwrap(), 0);
    assert_eq!(deliver_all(&db.pool).await.unwrap(), ["duplicate", "stale"]);
    assert_eq!((db.run(DB::DESCRIBE).await, db.contents().await, records(&db).await), before);
}

async fn new_rows_equal_the_released_ones<DB: Engine>() {
    let (released, new) = (TestDb::<DB>::load("format4").await, TestDb::<DB>::empty().await);
    migrate(&new.pool).await.unwrap();
    assert_eq!(deliver_all(&new.pool).await.unwrap(), ["processed"; 2]);
    assert_eq!(new.run(DB::DESCRIBE).await, released.run(DB::DESCRIBE).await);
    assert_eq!(new.contents().await, released.contents().await);
    assert_eq!(records(&new).await, records(&released).await);
}

/// Returns the records of [`NAMES`], without their random sender and their time.
async fn records<DB: Engine>(db: &TestDb<DB>) -> Vec<String> {
    let sql = "SELECT entity, number, token FROM processed_messages_positions WHERE consumer = '' ORDER BY 1";
    let mut records = db.run(sql).await;
    records.retain(|record| NAMES.iter().any(|name| record.starts_with(&format!("{name}|"))));
    assert_eq!(records.len(), NAMES.len(), "{records:?}");
    records
}
