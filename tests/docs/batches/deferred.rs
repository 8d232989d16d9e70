//! The batches page's query for deferrable constraints.

use sqlx::{AssertSqlSafe, Executor as _, Row as _};

use crate::harness::fixture::{Fixture, recipe};

#[tokio::test]
async fn the_query_lists_only_deferrable_constraints_and_says_which_are_deferred() {
    let db = Fixture::new().await;
    db.execute(
        "CREATE TABLE seats (
             id int CONSTRAINT never UNIQUE,
             guest int CONSTRAINT at_commit UNIQUE DEFERRABLE INITIALLY DEFERRED,
             ticket int CONSTRAINT on_request UNIQUE DEFERRABLE INITIALLY IMMEDIATE
         )",
    )
    .await;

    let rows = db.app.fetch_all(AssertSqlSafe(recipe("batches", "Deferred constraints", 0))).await.unwrap();
    let mut listed: Vec<(&str, bool)> = rows.iter().map(|row| (row.get(1), row.get(2))).collect();
    listed.sort_unstable();
    assert_eq!(listed, [("at_commit", true), ("on_request", false)]);
}
