//! What the saga tests need from each database.

use servers::Database;
use sqlx::{AssertSqlSafe, MySql, Pool, Postgres, Sqlite};

pub(super) trait Engine: idempotent_runtime::Database {
    async fn create() -> Database;

    /// Returns the number of rows that the statement changed.
    async fn execute(connection: &mut Self::Connection, sql: &str) -> sqlx::Result<u64>;

    async fn number(connection: &mut Self::Connection, sql: &str) -> sqlx::Result<Option<i64>>;

    /// Returns whether a delivery through `pool` has come as far as it can while another holds its entity's position.
    async fn is_waiting(pool: &Pool<Self>) -> bool;
}

/// The methods whose text is the same for every driver.
macro_rules! queries {
    () => {
        async fn execute(connection: &mut Self::Connection, sql: &str) -> sqlx::Result<u64> {
            Ok(sqlx::raw_sql(AssertSqlSafe(sql)).execute(connection).await?.rows_affected())
        }

        async fn number(connection: &mut Self::Connection, sql: &str) -> sqlx::Result<Option<i64>> {
            sqlx::query_scalar(AssertSqlSafe(sql)).fetch_optional(connection).await
        }
    };
}

impl Engine for Postgres {
    queries!();

    async fn create() -> Database {
        Database::postgres().await
    }

    async fn is_waiting(pool: &Pool<Self>) -> bool {
        let waiter = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
        sqlx::query(waiter).fetch_optional(pool).await.unwrap().is_some()
    }
}

impl Engine for MySql {
    queries!();

    async fn create() -> Database {
        Database::mariadb().await
    }

    async fn is_waiting(pool: &Pool<Self>) -> bool {
        let waiter = "
            SELECT 1 FROM information_schema.processlist
            WHERE db = database() AND id <> connection_id() AND info LIKE '%processed_messages_positions%'";
        sqlx::query(waiter).fetch_optional(pool).await.unwrap().is_some()
    }
}

impl Engine for Sqlite {
    queries!();

    async fn create() -> Database {
        Database::sqlite().await
    }

    /// SQLite does not list its waiters. It has one writer, so the delivery can only take a connection.
    async fn is_waiting(pool: &Pool<Self>) -> bool {
        pool.size() > 0
    }
}
