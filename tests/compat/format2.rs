//! The data of format 2.

use idempotent_runtime::{Claim, Outcome, deliver, migrate};
use sqlx::Sqlite;

use crate::golden::format2::deliver_all;
use crate::harness::{Engine, TestDb, assert_fixture_is_effective};

test_on_all_databases!(stored_rows_stay_effective, new_tables_and_rows_equal_the_released_ones);

async fn stored_rows_stay_effective<DB: Engine>() {
    let db = TestDb::<DB>::load("format2").await;
    let before = (db.run(DB::DESCRIBE).await, db.contents().await);
    let pool = db.instance().await;
    migrate(&pool).await.unwrap();
    assert_eq!((db.run(DB::DESCRIBE).await, db.contents().await), before);
    assert_fixture_is_effective(&pool).await;
}

async fn new_tables_and_rows_equal_the_released_ones<DB: Engine>() {
    let (released, new) = (TestDb::<DB>::load("format2").await, TestDb::<DB>::empty().await);
    migrate(&new.pool).await.unwrap();
    assert_eq!(deliver_all(&new.pool).await.unwrap(), ["processed"; 17]);
    assert_eq!(new.run(DB::DESCRIBE).await, released.run(DB::DESCRIBE).await);

    // A template's fingerprint has another form since format 3, whose fixture pins it.
    for db in [&new, &released] {
        assert_eq!(db.run("SELECT count(fingerprint) FROM processed_messages").await, ["2"]);
        db.run("UPDATE processed_messages SET fingerprint = NULL").await;
    }
    assert_eq!(new.contents().await, released.contents().await);
}

#[tokio::test]
async fn fingerprints_built_without_the_attribute_keep_their_values() {
    let db = TestDb::<Sqlite>::empty().await;
    migrate(&db.pool).await.unwrap();
    let claim = |key: u8| Claim::new("billing", key).unwrap();
    for claim in [claim(1).fingerprint(100), claim(2).fingerprint(("a:é", 100))] {
        let outcome = deliver(&db.pool, &claim, async |_| Ok::<_, sqlx::Error>(())).await.unwrap();
        assert_eq!(outcome, Outcome::Processed(()));
    }
    let expected = [
        "d5312ed165126e55649ecb23ae1d48887544976efea46a48eb5d85a6eeb4d306",
        "ce1cbb812c597f69e78064dbe0851e29726b25663e259826a2babdeedba20350",
    ];
    assert_eq!(db.run("SELECT lower(hex(fingerprint)) FROM processed_messages ORDER BY key").await, expected);
}
