//! The data of format 5.

use idempotent_runtime::migrate;

use crate::golden::format5::{NAMES, deliver_all};
use crate::harness::{Engine, TestDb, assert_not_migrated};

test_on_all_databases!(
    stored_crates_reveal_a_new_consumer,
    stored_rows_stay_effective,
    new_rows_equal_the_released_ones
);

async fn stored_crates_reveal_a_new_consumer<DB: Engine>() {
    let db = TestDb::<DB>::load("format5").await;
    // The fixture has none of this program's other handlers, which would look renamed too.
    migrate(&db.pool).await.unwrap();
    // Only the fixture's record of this name stays.
    db.run("DELETE FROM processed_messages_positions WHERE entity = 'ledger.stated' AND token <> 0").await;
    db.run("UPDATE processed_messages_positions SET entity = 'tests.stated' WHERE entity = 'ledger.stated'").await;
    assert_not_migrated(&migrate(&db.pool).await.unwrap_err(), r#"`consumer = "tests.stated"`"#);

    db.run("UPDATE processed_messages_positions SET sender = replace(sender, '.compat', '.other')").await;
    migrate(&db.pool).await.unwrap();
}

async fn stored_rows_stay_effective<DB: Engine>() {
    let db = TestDb::<DB>::load("format5").await;
    let before = (db.run(DB::DESCRIBE).await, db.contents().await);
    let records = db.records(&NAMES).await;
    migrate(&db.pool).await.unwrap();
    assert_eq!(deliver_all(&db.pool).await.unwrap(), ["duplicate"; 2]);
    assert_eq!((db.run(DB::DESCRIBE).await, db.contents().await), before);
    assert!(db.records(&NAMES).await.is_superset(&records));
}

async fn new_rows_equal_the_released_ones<DB: Engine>() {
    let (released, new) = (TestDb::<DB>::load("format5").await, TestDb::<DB>::empty().await);
    migrate(&new.pool).await.unwrap();
    assert_eq!(deliver_all(&new.pool).await.unwrap(), ["processed"; 2]);
    assert_eq!(new.run(DB::DESCRIBE).await, released.run(DB::DESCRIBE).await);
    assert_eq!(new.contents().await, released.contents().await);
    // The released tables gain the records that new ones have.
    migrate(&released.pool).await.unwrap();
    assert!(released.records(&NAMES).await.is_superset(&new.records(&NAMES).await));
}
