//! SQLite's result codes that the tests for all databases do not reach.

use sqlx::{Connection as _, Executor as _, SqliteConnection};

use crate::suite::harness::wrappers::assert_classified;

#[tokio::test]
async fn a_locked_table_is_transient() {
    assert_classified(true, 503, async || {
        let mut connection = SqliteConnection::connect("sqlite::memory:").await.unwrap();
        let error = connection.execute("BEGIN; CREATE TABLE t (id int); PRAGMA wal_checkpoint").await.unwrap_err();
        assert_eq!(error.as_database_error().unwrap().code().unwrap(), "6");
        error
    })
    .await;
}

#[tokio::test]
async fn only_the_listed_codes_are_transient_or_reject_a_value() {
    let constraints = [275, 531, 787, 1299, 1555, 1811, 2067, 3091];
    // sqlx panics at 21, `SQLITE_MISUSE`.
    for code in (1..=20).chain(22..=26).chain([261, 264, 266, 517, 518, 1032]).chain(constraints) {
        let (transient, status) = match code {
            5 | 6 | 8 | 15 | 261 | 264 | 517 | 518 | 1032 => (true, 503),
            18 | 20 | 275 | 3091 => (false, 400),
            _ => (false, 500),
        };
        assert_classified(transient, status, async || {
            let error = sqlite_trace::raise(code).await.unwrap_err();
            assert_eq!(error.as_database_error().unwrap().code().unwrap(), code.to_string());
            error
        })
        .await;
    }
}
