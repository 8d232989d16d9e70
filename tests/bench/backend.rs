//! Runs the benchmark's own SQL.

use sqlx::{AssertSqlSafe, MySql, Pool, Postgres, QueryBuilder, Result, Sqlite};

use crate::dialect::Dialect;

pub(crate) const ACCOUNTS: i32 = 1000;

/// Runs a [`Dialect`]'s statements, so that generic callers need none of sqlx's trait bounds.
pub(crate) trait Backend: idempotent_runtime::Database + Dialect {
    fn run_sql(connection: &mut Self::Connection, sql: &str) -> impl Future<Output = Result<()>> + Send;

    fn fetch_number(pool: &Pool<Self>, sql: &'static str) -> impl Future<Output = Result<i64>> + Send;

    fn add_cent(connection: &mut Self::Connection, account: i32) -> impl Future<Output = Result<()>> + Send;

    fn book(connection: &mut Self::Connection, account: i32, cents: i32) -> impl Future<Output = Result<()>> + Send;

    /// Inserts a hand-written claim. Returns `true` if it is new.
    fn insert_id(connection: &mut Self::Connection, id: &str) -> impl Future<Output = Result<bool>> + Send;

    /// Inserts hand-written claims in one statement. Returns the new ids.
    fn insert_ids(connection: &mut Self::Connection, ids: &[&str]) -> impl Future<Output = Result<Vec<String>>> + Send;

    /// Inserts a hand-written claim for an event from this time. If it is new, returns the server's time. Both are in
    /// Unix seconds.
    fn insert_dated_id(
        connection: &mut Self::Connection,
        id: &str,
        created: i64,
    ) -> impl Future<Output = Result<Option<i64>>> + Send;

    fn store_value(connection: &mut Self::Connection, id: &str, value: &str)
    -> impl Future<Output = Result<()>> + Send;

    fn fetch_value(connection: &mut Self::Connection, id: &str) -> impl Future<Output = Result<String>> + Send;

    /// Moves a hand-written position. Returns `false` if the number is stale.
    fn advance(
        connection: &mut Self::Connection,
        entity: u64,
        number: i64,
    ) -> impl Future<Output = Result<bool>> + Send;
}

macro_rules! impl_backend {
    ($database:ty) => {
        impl Backend for $database {
            async fn run_sql(connection: &mut Self::Connection, sql: &str) -> Result<()> {
                sqlx::raw_sql(AssertSqlSafe(sql)).execute(connection).await.map(drop)
            }

            async fn fetch_number(pool: &Pool<Self>, sql: &'static str) -> Result<i64> {
                sqlx::query_scalar(sql).fetch_one(pool).await
            }

            async fn add_cent(connection: &mut Self::Connection, account: i32) -> Result<()> {
                sqlx::query(Self::CREDIT).bind(account).execute(connection).await.map(drop)
            }

            async fn book(connection: &mut Self::Connection, account: i32, cents: i32) -> Result<()> {
                sqlx::query(Self::BOOK).bind(cents).bind(account).execute(connection).await.map(drop)
            }

            async fn insert_id(connection: &mut Self::Connection, id: &str) -> Result<bool> {
                Ok(sqlx::query(Self::INSERT_ID).bind(id).execute(connection).await?.rows_affected() == 1)
            }

            async fn insert_ids(connection: &mut Self::Connection, ids: &[&str]) -> Result<Vec<String>> {
                let mut insert = QueryBuilder::<Self>::new(Self::INSERT_IDS_START);
                insert.push_values(ids, |mut row, id| {
                    row.push("'bench.credit'").push_bind(*id).push(Self::EXPIRY);
                });
                insert.push(Self::INSERT_IDS_END).build_query_scalar().fetch_all(connection).await
            }

            async fn insert_dated_id(connection: &mut Self::Connection, id: &str, created: i64) -> Result<Option<i64>> {
                sqlx::query_scalar(Self::INSERT_DATED_ID).bind(id).bind(created).fetch_optional(connection).await
            }

            async fn store_value(connection: &mut Self::Connection, id: &str, value: &str) -> Result<()> {
                sqlx::query(Self::STORE_VALUE).bind(value).bind(id).execute(connection).await.map(drop)
            }

            async fn fetch_value(connection: &mut Self::Connection, id: &str) -> Result<String> {
                sqlx::query_scalar(Self::FETCH_VALUE).bind(id).fetch_one(connection).await
            }

            async fn advance(connection: &mut Self::Connection, entity: u64, number: i64) -> Result<bool> {
                let upsert = sqlx::query(<Self as Dialect>::ADVANCE).bind(entity.to_string()).bind(number);
                Ok(Self::has_advanced(&upsert.execute(connection).await?))
            }
        }
    };
}

impl_backend!(Postgres);
impl_backend!(MySql);
impl_backend!(Sqlite);

/// Creates or empties the tables, so that every round starts from the same state.
pub(crate) async fn reset_tables<DB: Backend>(pool: &Pool<DB>, accounts: i32) -> Result<()> {
    idempotent_runtime::migrate(pool).await?;
    let create_tables = DB::CREATE_TABLES;
    let truncate = DB::TRUNCATE;
    let accounts = (0..accounts).map(|id| format!("({id}, 0, 0)")).collect::<Vec<_>>().join(", ");
    let sql = format!(
        "CREATE TABLE IF NOT EXISTS accounts (id integer PRIMARY KEY, cents integer NOT NULL, bookings integer);
         {create_tables};
         {truncate} processed_messages;
         {truncate} processed_messages_positions;
         {truncate} inbox;
         {truncate} positions;
         {truncate} accounts;
         INSERT INTO accounts VALUES {accounts}"
    );
    DB::run_sql(&mut *pool.acquire().await?, &sql).await
}
