//! SQLite.
//!
//! The sentinel is a savepoint. A transaction takes the write lock as it begins, because one that reads first can fail
//! with `SQLITE_BUSY` however long it waits. Later statements therefore have no lock to wait for.

mod sql;

use std::time::Duration;

use sqlx::{
    AssertSqlSafe, Connection as _, Executor as _, Row as _, SqlStr, Sqlite, SqliteConnection, SqliteTransaction,
};

use self::sql::cacheable_chunks;
use super::interface::{BeginOptions, Failure, Inserted, Scope, Store, Values};
use super::rows::{NewClaim, NewPosition, NewValue, PrimaryKey, StoredClaim, StoredPosition};
use super::token::FORMAT_1_TOKEN;
use crate::options::Ties;

const SQLITE_ERROR: u32 = 1;
const SQLITE_BUSY: u32 = 5;
const SQLITE_READONLY: u32 = 8;

impl Store for Sqlite {
    // Each commit writes every index page that it touched, so with random keys many commits cost much more than one.
    const MAX_GROUP: usize = 100_000;
    const IS_EMBEDDED: bool = true;

    // A missing savepoint and a missing table have the same code.
    const SENTINEL_MISSING: Failure = Failure::MissingTable;
    const COMMIT: &str = "RELEASE idempotent_claim; COMMIT; SELECT 'idempotent_claim'";
    const ROLLBACK: &str = "RELEASE idempotent_claim; ROLLBACK; SELECT 'idempotent_claim'";
    // ROLLBACK fails outside a transaction, so the savepoint begins one.
    const RESET_TRANSACTION: &str = "SAVEPOINT idempotent_claim; ROLLBACK; SELECT 'idempotent_claim'";

    async fn begin(connection: &mut SqliteConnection, options: BeginOptions) -> sqlx::Result<SqliteTransaction<'_>> {
        const BEGIN: &str = "BEGIN IMMEDIATE; SAVEPOINT idempotent_claim";
        let Some(original) = options.busy_timeout else { return connection.begin_with(BEGIN).await };
        let sql = format!("{}; {BEGIN}; {}", busy_timeout_pragma(options.lock_wait), busy_timeout_pragma(original));
        connection.begin_with(AssertSqlSafe(sql)).await
    }

    /// Dropping the transaction has queued the rollback. The ping shows that sqlx's worker thread is alive: after it has
    /// died, an insert returns no row and no error, which looks like a duplicate.
    async fn end_skipped(connection: &mut SqliteConnection) -> sqlx::Result<()> {
        connection.ping().await
    }

    async fn recover(connection: &mut SqliteConnection) -> bool {
        Self::abandon(connection).await.is_ok()
            && matches!(sqlx::query_scalar("PRAGMA query_only").fetch_one(connection).await, Ok(false))
    }

    async fn create_savepoint(connection: &mut SqliteConnection, name: &str) -> sqlx::Result<bool> {
        // Outside a transaction, releasing the savepoint would commit. BEGIN fails if a transaction is open.
        match connection.execute("BEGIN").await {
            Ok(_) => {
                connection.execute("ROLLBACK").await?;
                Ok(false)
            }
            Err(error) if result_code(&error) == Some(SQLITE_ERROR) => {
                connection.execute(AssertSqlSafe(format!("SAVEPOINT {name}"))).await?;
                Ok(true)
            }
            Err(error) => Err(error),
        }
    }

    async fn busy_timeout(connection: &mut SqliteConnection) -> sqlx::Result<Option<Duration>> {
        let milliseconds = connection.fetch_one("PRAGMA busy_timeout").await?.try_get(0)?;
        Ok(Some(Duration::from_millis(milliseconds)))
    }

    async fn set_busy_timeout(connection: &mut SqliteConnection, timeout: Duration) -> sqlx::Result<()> {
        connection.execute(AssertSqlSafe(busy_timeout_pragma(timeout))).await.map(drop)
    }

    async fn insert_claims(
        connection: &mut SqliteConnection,
        claims: &[NewClaim<'_>],
        _lock_wait: Duration,
    ) -> sqlx::Result<Inserted> {
        let mut inserted = Inserted::default();
        for chunk in cacheable_chunks(claims) {
            let tokens: Vec<i64> = sql::insert_claims(chunk).build_query_scalar().fetch_all(&mut *connection).await?;
            inserted.tokens.extend(tokens);
        }
        Ok(inserted)
    }

    async fn fetch_claim(
        connection: &mut SqliteConnection,
        claim: PrimaryKey<'_>,
    ) -> sqlx::Result<Option<StoredClaim>> {
        Ok(Self::fetch_duplicates(connection, &[claim]).await?.pop())
    }

    async fn fetch_duplicates(
        connection: &mut SqliteConnection,
        claims: &[PrimaryKey<'_>],
    ) -> sqlx::Result<Vec<StoredClaim>> {
        let mut stored = Vec::new();
        for chunk in cacheable_chunks(claims) {
            let rows = sql::fetch_claims(chunk).build_query_as().fetch_all(&mut *connection).await?;
            stored.extend(rows.into_iter().map(StoredClaim::new));
        }
        Ok(stored)
    }

    async fn delete_claims(connection: &mut SqliteConnection, claims: &[PrimaryKey<'_>]) -> sqlx::Result<()> {
        sql::delete_claims(claims).build().persistent(false).execute(connection).await.map(drop)
    }

    async fn store_values(
        connection: &mut SqliteConnection,
        values: &[NewValue<'_>],
        _scope: Option<&Scope>,
    ) -> sqlx::Result<Values> {
        for NewValue { primary_key: key, token, json } in values {
            let query = sqlx::query(sql::STORE_VALUE).bind(json).bind(key.consumer).bind(key.sender).bind(key.name);
            query.bind(token).execute(&mut *connection).await?;
        }
        Ok(Values::Stored)
    }

    async fn advance_position(
        connection: &mut SqliteConnection,
        position: NewPosition<'_>,
        _lock_wait: Duration,
    ) -> sqlx::Result<bool> {
        let query = sqlx::query(sql::ADVANCE_POSITION)
            .bind(position.primary_key.consumer)
            .bind(position.primary_key.sender)
            .bind(position.primary_key.name)
            .bind(position.number)
            .bind(position.token)
            .bind(FORMAT_1_TOKEN)
            .bind(position.format_1_divisor)
            .bind(position.ties == Ties::Run);
        Ok(query.execute(connection).await?.rows_affected() == 1)
    }

    async fn lock_positions(
        connection: &mut SqliteConnection,
        positions: &[NewPosition<'_>],
        _lock_wait: Duration,
    ) -> sqlx::Result<Vec<StoredPosition>> {
        let mut stored = Vec::new();
        for chunk in cacheable_chunks(positions) {
            let rows = sql::lock_positions(chunk).build_query_as().fetch_all(&mut *connection).await?;
            stored.extend(rows.into_iter().map(StoredPosition::new));
        }
        Ok(stored)
    }

    async fn update_positions(connection: &mut SqliteConnection, positions: &[NewPosition<'_>]) -> sqlx::Result<()> {
        for chunk in cacheable_chunks(positions) {
            sql::update_positions(chunk).build().execute(&mut *connection).await?;
        }
        Ok(())
    }

    async fn fetch_position(
        connection: &mut SqliteConnection,
        position: PrimaryKey<'_>,
    ) -> sqlx::Result<Option<StoredPosition>> {
        let query =
            sqlx::query_as(sql::FETCH_POSITION).bind(position.consumer).bind(position.sender).bind(position.name);
        Ok(query.fetch_optional(connection).await?.map(StoredPosition::new))
    }

    async fn delete_positions(connection: &mut SqliteConnection, positions: &[PrimaryKey<'_>]) -> sqlx::Result<()> {
        sql::delete_positions(positions).build().persistent(false).execute(connection).await.map(drop)
    }

    async fn purge_batch(connection: &mut SqliteConnection) -> sqlx::Result<u64> {
        Ok(sqlx::raw_sql(sql::PURGE).execute(connection).await?.rows_affected())
    }

    async fn now(connection: &mut SqliteConnection) -> sqlx::Result<i64> {
        let sql = "SELECT CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) * 1000";
        sqlx::query_scalar(sql).fetch_one(connection).await
    }

    async fn execute(connection: &mut SqliteConnection, sql: SqlStr) -> sqlx::Result<Option<String>> {
        let rows = sqlx::raw_sql(sql).fetch_all(connection).await?;
        Ok(rows.last().and_then(|row| row.try_get(0).ok()))
    }

    fn classify(error: &sqlx::Error) -> Failure {
        match result_code(error) {
            // The library's statements fail with the generic code only if a table, column or savepoint is missing.
            Some(SQLITE_ERROR) => Failure::MissingTable,
            Some(SQLITE_BUSY) => Failure::DatabaseLocked,
            Some(SQLITE_READONLY) => Failure::ReadOnly,
            Some(_) => Failure::Refused,
            None => Failure::Unknown,
        }
    }
}

fn result_code(error: &sqlx::Error) -> Option<u32> {
    error.as_database_error()?.code()?.parse().ok()
}

fn busy_timeout_pragma(timeout: Duration) -> String {
    format!("PRAGMA busy_timeout = {}", timeout.as_millis())
}
