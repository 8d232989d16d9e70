//! Shared transactions on SQLite. It has one writer, so batches always take turns.

use sqlx::{Sqlite, SqliteConnection};

use crate::store::batch::{BatchStore, Boundaries, Checking};
use crate::store::interface::Store as _;

const HAS_DEFERRED_FOREIGN_KEY: &str = "
    SELECT EXISTS (SELECT 1 FROM sqlite_schema WHERE type = 'table' AND sql LIKE '%DEFERRABLE%INITIALLY%DEFERRED%')";

impl BatchStore for Sqlite {
    // Each commit writes every index page that it touched, so with random keys many commits cost much more than one.
    const MAX_GROUP: usize = 100_000;
    const HAS_ROW_LOCKS: bool = false;

    async fn share(connection: &mut SqliteConnection, _checking: Checking) -> sqlx::Result<Option<Boundaries>> {
        // Only a commit checks a deferred foreign key, so a later message could hide an earlier one's violation.
        if sqlx::query_scalar(HAS_DEFERRED_FOREIGN_KEY).fetch_one(connection).await? {
            return Ok(None);
        }
        Ok(Some(Boundaries { after_each: Some(Self::CHECK_SENTINEL.to_owned()), ..Boundaries::default() }))
    }
}
