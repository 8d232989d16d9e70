//! What differs between the databases.

use idempotent_runtime::Database;
use sqlx::{AssertSqlSafe, MySql, Pool, Postgres, Row as _, Sqlite};

pub(crate) trait Engine: Database {
    /// Creates tables with rows in format 1, and without the expiry index.
    const FORMAT_1: &str;
    /// The fingerprint of a claim as text.
    const FINGERPRINT: &str;

    /// Runs statements, and returns each row with `|` between its columns.
    async fn query(connection: &mut Self::Connection, sql: &str) -> sqlx::Result<Vec<String>>;
}

macro_rules! impl_query {
    () => {
        async fn query(connection: &mut Self::Connection, sql: &str) -> sqlx::Result<Vec<String>> {
            let mut lines = Vec::new();
            for row in sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(connection).await? {
                let column = |index| row.get_unchecked::<Option<String>, _>(index).unwrap_or_else(|| "NULL".into());
                lines.push((0..row.len()).map(column).collect::<Vec<_>>().join("|"));
            }
            Ok(lines)
        }
    };
}

impl Engine for Postgres {
    const FORMAT_1: &str = concat!(
        include_str!("../compat/fixtures/format1/postgres.sql"),
        "DROP INDEX IF EXISTS processed_messages_expires_at, processed_messages_expires_at_idx"
    );
    const FINGERPRINT: &str = "encode(fingerprint, 'hex')";
    impl_query!();
}

impl Engine for MySql {
    const FORMAT_1: &str =
        concat!(include_str!("../compat/fixtures/format1/mysql.sql"), "DROP INDEX expires_at ON processed_messages");
    const FINGERPRINT: &str = "hex(fingerprint)";
    impl_query!();
}

impl Engine for Sqlite {
    const FORMAT_1: &str =
        concat!(include_str!("../compat/fixtures/format1/sqlite.sql"), "DROP INDEX processed_messages_expires_at");
    const FINGERPRINT: &str = "hex(fingerprint)";
    impl_query!();
}

/// Runs statements that must succeed, and returns their rows.
pub(crate) async fn rows<DB: Engine>(pool: &Pool<DB>, sql: &str) -> Vec<String> {
    DB::query(&mut pool.acquire().await.unwrap(), sql).await.expect(sql)
}
