//! The data of format 6.

use std::collections::BTreeSet;

use idempotent_runtime::migrate;

use crate::golden::format6::{NAMES, deliver_all};
use crate::harness::{Engine, TestDb, assert_not_migrated};

test_on_all_databases!(stored_definitions_reveal_an_edit, stored_rows_stay_effective, new_rows_equal_the_released_ones);

async fn stored_definitions_reveal_an_edit<DB: Engine>() {
    // The digest of `shop:{}`, and that of an absent template.
    let no_sender = "sender = replace(sender, '/aaa283cb/', '/e3b0c442/')";
    for (earlier, option) in [(no_sender, "`sender`"), ("number = number - 1", "`retention`")] {
        let db = TestDb::<DB>::load("format6").await;
        db.run(&format!("UPDATE processed_messages_positions SET {earlier} WHERE entity = 'ledger.revised'")).await;
        let error = migrate(&db.pool).await.unwrap_err();
        assert_not_migrated(&error, &format!("`ledger.revised` differs from an earlier start in {option}."));
        assert_not_migrated(&error, "`revision = 4`");
    }
}

async fn stored_rows_stay_effective<DB: Engine>() {
    let db = TestDb::<DB>::load("format6").await;
    let before = (db.run(DB::DESCRIBE).await, db.contents().await);
    let records = db.records(&NAMES).await;
    migrate(&db.pool).await.unwrap();
    assert_eq!(deliver_all(&db.pool).await.unwrap(), ["duplicate", "duplicate", "stale"]);
    assert_eq!((db.run(DB::DESCRIBE).await, db.contents().await), before);
    assert!(db.records(&NAMES).await.is_superset(&records));
}

async fn new_rows_equal_the_released_ones<DB: Engine>() {
    let (released, new) = (TestDb::<DB>::load("format6").await, TestDb::<DB>::empty().await);
    migrate(&new.pool).await.unwrap();
    assert_eq!(deliver_all(&new.pool).await.unwrap(), ["processed"; 3]);
    assert_eq!(new.run(DB::DESCRIBE).await, released.run(DB::DESCRIBE).await);
    assert_eq!(new.contents().await, released.contents().await);
    // The releases of this format read a crate's name up to a colon, and must then find their own records.
    let records = new.records(&NAMES).await;
    let as_read = records.iter().map(|record| match record.split_once(':') {
        Some((start, rest)) => format!("{start}|{}", rest.split_once('|').unwrap().1),
        None => record.clone(),
    });
    assert_eq!(as_read.collect::<BTreeSet<_>>(), released.records(&NAMES).await);
}
