//! The benchmark's own tables and SQL.

use sqlx::{AssertSqlSafe, MySql, Pool, Postgres, QueryBuilder, Result, Sqlite};

pub(crate) const ACCOUNTS: i32 = 1000;

/// SQL that differs between databases.
pub(crate) trait Dialect {
    const TRUNCATE: &str = "TRUNCATE";
    const CREDIT: &str = "UPDATE accounts SET cents = cents + 1 WHERE id = $1";
    /// Ends an `INSERT` that adds to many accounts.
    const CREDIT_ALL_END: &str = "ON CONFLICT (id) DO UPDATE SET cents = accounts.cents + excluded.cents";
    /// Books one side of a transfer.
    const BOOK: &str = "UPDATE accounts SET cents = cents + $1, bookings = bookings + 1 WHERE id = $2";
    /// A deposit adds a cent, and a transfer two bookings.
    const EFFECTS: &str = "SELECT sum(cents) + sum(bookings) / 2 FROM accounts";
    const CLAIM: &str = "INSERT INTO inbox VALUES ('bench.credit', '', $1) ON CONFLICT DO NOTHING";
    const CLAIM_BATCH_START: &str = "INSERT INTO inbox ";
    const CLAIM_BATCH_END: &str = " ON CONFLICT DO NOTHING RETURNING id";
    /// Session settings for a table with millions of rows.
    const LARGE_TABLE_SETTINGS: Option<&str> = None;
    /// The size of the library's claims table, including its indexes.
    const TABLE_BYTES: &str;
}

impl Dialect for Postgres {
    const TABLE_BYTES: &str = "SELECT pg_total_relation_size('processed_messages')";
}

impl Dialect for MySql {
    const CREDIT: &str = "UPDATE accounts SET cents = cents + 1 WHERE id = ?";
    const CREDIT_ALL_END: &str = "ON DUPLICATE KEY UPDATE cents = cents + VALUES(cents)";
    const BOOK: &str = "UPDATE accounts SET cents = cents + ?, bookings = bookings + 1 WHERE id = ?";
    const EFFECTS: &str = "SELECT CAST(sum(cents) + sum(bookings) / 2 AS signed) FROM accounts";
    const CLAIM: &str = "INSERT IGNORE INTO inbox VALUES ('bench.credit', '', ?)";
    const CLAIM_BATCH_START: &str = "INSERT IGNORE INTO inbox ";
    const CLAIM_BATCH_END: &str = " RETURNING id";
    const TABLE_BYTES: &str = "SELECT CAST(file_size AS signed) FROM information_schema.innodb_sys_tablespaces \
        WHERE name = concat(database(), '/processed_messages')";
}

impl Dialect for Sqlite {
    const TRUNCATE: &str = "DELETE FROM";
    const LARGE_TABLE_SETTINGS: Option<&str> =
        Some("PRAGMA journal_mode = WAL; PRAGMA cache_size = -1000000; PRAGMA wal_autocheckpoint = 100000");
    const TABLE_BYTES: &str = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
}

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
                Ok(sqlx::query(<Self as Dialect>::CLAIM).bind(id).execute(connection).await?.rows_affected() == 1)
            }

            async fn insert_ids(connection: &mut Self::Connection, ids: &[&str]) -> Result<Vec<String>> {
                let mut insert = QueryBuilder::<Self>::new(Self::CLAIM_BATCH_START);
                insert.push_values(ids, |mut row, id| {
                    row.push("'bench.credit', ''").push_bind(*id);
                });
                insert.push(Self::CLAIM_BATCH_END).build_query_scalar().fetch_all(connection).await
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
    let truncate = DB::TRUNCATE;
    let accounts = (0..accounts).map(|id| format!("({id}, 0, 0)")).collect::<Vec<_>>().join(", ");
    let sql = format!(
        "CREATE TABLE IF NOT EXISTS accounts (id integer PRIMARY KEY, cents integer NOT NULL, bookings integer);
         CREATE TABLE IF NOT EXISTS inbox (
             consumer varchar(128), sender varchar(128), id varchar(255), PRIMARY KEY (consumer, sender, id)
         );
         {truncate} processed_messages;
         {truncate} processed_messages_positions;
         {truncate} inbox;
         {truncate} accounts;
         INSERT INTO accounts VALUES {accounts}"
    );
    DB::run_sql(&mut *pool.acquire().await?, &sql).await
}
