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
    let before = (db.run(DB::DESCRIBE).await, db.contents().await);
    let records = db.records(&NAMES).await;
    migrate(&db.pool).await.unwrap();
    assert_eq!(purge(&db.pool).await.unwrap(), 0);
    assert_eq!(deliver_all(&db.pool).await.unwrap(), ["duplicate", "stale"]);
    assert_eq!((db.run(DB::DESCRIBE).await, db.contents().await), before);
    assert!(db.records(&NAMES).await.is_superset(&records));
}

async fn new_rows_equal_the_released_ones<DB: Engine>() {
    let (released, new) = (TestDb::<DB>::load("format4").await, TestDb::<DB>::empty().await);
    migrate(&new.pool).await.unwrap();
    assert_eq!(deliver_all(&new.pool).await.unwrap(), ["processed"; 2]);
    assert_eq!(new.run(DB::DESCRIBE).await, released.run(DB::DESCRIBE).await);
    assert_eq!(new.contents().await, released.contents().await);
    // The released tables gain the records that new ones have.
    released.run("DELETE FROM processed_messages_positions WHERE entity = 'tests.retired'").await;
    migrate(&released.pool).await.unwrap();
    assert!(released.records(&NAMES).await.is_superset(&new.records(&NAMES).await));
}
