//! SQLite's result codes that the tests for all databases do not reach.

use sqlx::{Connection as _, Executor as _, SqliteConnection};

use crate::suite::transient::assert_classified;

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
