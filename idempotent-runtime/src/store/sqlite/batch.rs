//! Shared transactions on SQLite. It has one writer, so batches always take turns.

use sqlx::{AssertSqlSafe, Sqlite, SqliteConnection};

use crate::store::batch::{BatchStore, Boundaries, Checking, Reason};
use crate::store::interface::Store as _;
use crate::store::schema::interface::quote_identifier;

/// Only a commit checks a deferred foreign key, so a later message could hide an earlier one's violation.
const DEFERRED_FOREIGN_KEY: Reason = Reason {
    cause: "the database has a deferred foreign key, which SQLite checks only at a commit",
    remedy: "remove `INITIALLY DEFERRED` from the key, in attached databases too, or use `each`",
};

impl BatchStore for Sqlite {
    // Each commit writes every index page that it touched, so with random keys many commits cost much more than one.
    const MAX_GROUP: usize = 100_000;
    const HAS_SERVER: bool = false;

    async fn share(connection: &mut SqliteConnection, _checking: Checking) -> sqlx::Result<Result<Boundaries, Reason>> {
        let schemas: Vec<String> =
            sqlx::query_scalar("SELECT name FROM pragma_database_list").fetch_all(&mut *connection).await?;
        for schema in schemas {
            if has_deferred_foreign_key(connection, &schema).await? {
                return Ok(Err(DEFERRED_FOREIGN_KEY));
            }
        }
        Ok(Ok(Boundaries { after_each: Some(Self::CHECK_SENTINEL.to_owned()), after_all: String::new() }))
    }
}

async fn has_deferred_foreign_key(connection: &mut SqliteConnection, schema: &str) -> sqlx::Result<bool> {
    let sql = format!(
        "SELECT EXISTS (
            SELECT 1 FROM {}.sqlite_schema WHERE type = 'table' AND upper(sql) LIKE '%DEFERRABLE%INITIALLY%DEFERRED%'
        )",
        quote_identifier(schema)
    );
    sqlx::query_scalar(AssertSqlSafe(sql)).fetch_one(connection).await
}
