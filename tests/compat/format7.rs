//! The data of format 7.

use idempotent_runtime::migrate;

use crate::golden::format7::{NAMES, deliver_all};
use crate::harness::{Engine, TestDb, assert_not_migrated};

test_on_all_databases!(stored_modules_reveal_a_move, stored_rows_stay_effective, new_rows_equal_the_released_ones);

async fn stored_modules_reveal_a_move<DB: Engine>() {
    let db = TestDb::<DB>::load("format7").await;
    // The digest of `compat::golden::format7`.
    db.run("UPDATE processed_messages_positions SET sender = replace(sender, ':b7d1dac5/', ':00000000/')").await;
    let error = migrate(&db.pool).await.unwrap_err();
    assert_not_migrated(&error, r#"`consumer = "tests.unmoved"`"#);
    assert!(!error.to_string().contains("ledger.movable"), "{error}");
}

async fn stored_rows_stay_effective<DB: Engine>() {
    let db = TestDb::<DB>::load("format7").await;
    let before = (db.run(DB::DESCRIBE).await, db.contents().await, db.records(&NAMES).await);
    migrate(&db.pool).await.unwrap();
    assert_eq!(deliver_all(&db.pool).await.unwrap(), ["duplicate"; 2]);
    assert_eq!((db.run(DB::DESCRIBE).await, db.contents().await, db.records(&NAMES).await), before);
}

async fn new_rows_equal_the_released_ones<DB: Engine>() {
    let (released, new) = (TestDb::<DB>::load("format7").await, TestDb::<DB>::empty().await);
    migrate(&new.pool).await.unwrap();
    assert_eq!(deliver_all(&new.pool).await.unwrap(), ["processed"; 2]);
    assert_eq!(new.run(DB::DESCRIBE).await, released.run(DB::DESCRIBE).await);
    assert_eq!(new.contents().await, released.contents().await);
    assert_eq!(new.records(&NAMES).await, released.records(&NAMES).await);
}
