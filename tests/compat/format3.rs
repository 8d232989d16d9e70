//! The data of format 3.

use std::assert_matches;

use idempotent_runtime::{Error, Outcome, migrate};
use serde_json::json;

use crate::golden::format3::{MESSAGES, RECORDS, deliver_all, events, project, receive, refund_all, store_record};
use crate::harness::{Engine, TestDb};

test_on_all_databases!(
    stored_rows_stay_effective,
    stored_fingerprints_reject_other_content,
    new_tables_and_rows_equal_the_released_ones,
);

async fn stored_rows_stay_effective<DB: Engine>() {
    let db = TestDb::<DB>::load("format3").await;
    let before = (db.run(DB::DESCRIBE).await, db.contents().await);
    migrate(&db.pool).await.unwrap();
    let expected = [&["replayed"; 23][..], &["duplicate"; 6], &["stale"; 2]];
    assert_eq!(deliver_all(&db.pool).await.unwrap(), expected.concat());
    assert_eq!((db.run(DB::DESCRIBE).await, db.contents().await), before);

    for event in events() {
        assert_eq!(receive(&db.pool, &event).await.unwrap(), Outcome::Replayed((event["id"].clone(), 1)));
    }
    for (index, result) in refund_all(&db.pool, 100).await.unwrap().into_iter().enumerate() {
        assert_eq!(result.unwrap(), Outcome::Replayed(format!("{index}: 100 '$$\\\0é")));
    }
    for (time, expected) in [("1760000000.499999", Outcome::Stale), ("1760000000.5", Outcome::Processed(()))] {
        let event = json!({"id": time, "subject": ["order 1"], "time": time});
        assert_eq!(project(&db.pool, &event).await.unwrap(), expected);
    }
}

/// A redelivery also succeeds if the fingerprints are not compared at all, so only a mismatch proves the comparison.
async fn stored_fingerprints_reject_other_content<DB: Engine>() {
    let db = TestDb::<DB>::load("format3").await;
    migrate(&db.pool).await.unwrap();
    let mut errors: Vec<_> = refund_all(&db.pool, 101).await.unwrap().into_iter().map(Result::unwrap_err).collect();
    for mut event in events() {
        event["data"] = json!(10);
        errors.push(receive(&db.pool, &event).await.unwrap_err());
    }
    for (key, _) in RECORDS {
        errors.push(store_record(&db.pool, [0, 10], key, b"other".to_vec()).await.unwrap_err());
    }
    for error in errors {
        assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
    }
}

async fn new_tables_and_rows_equal_the_released_ones<DB: Engine>() {
    let (released, new) = (TestDb::<DB>::load("format3").await, TestDb::<DB>::empty().await);
    migrate(&new.pool).await.unwrap();
    assert_eq!(deliver_all(&new.pool).await.unwrap(), ["processed"; MESSAGES]);
    assert_eq!(new.run(DB::DESCRIBE).await, released.run(DB::DESCRIBE).await);
    assert_eq!(new.contents().await, released.contents().await);
}
