//! MySQL and MariaDB. SQL for only one of them is marked with `mysql_only!` or `mariadb_only!`.
//!
//! The sentinel is a savepoint. `COMMIT`, `ROLLBACK`, DDL and a lost deadlock all remove it.

mod dialect;
mod durability;
mod sql;

use std::collections::HashMap;
use std::time::Duration;

use sqlx::mysql::{MySqlConnection, MySqlDatabaseError, MySqlRow};
use sqlx::{
    AssertSqlSafe, Connection as _, Executor as _, FromRow, MySql, MySqlTransaction, Row as _, SqlSafeStr as _, SqlStr,
};

use self::dialect::{MYSQL_RESTORE_WAIT, mariadb_limit_wait, mariadb_only, mysql_limit_wait};
use super::interface::{BeginOptions, Failure, Inserted, Scope, Store, Values};
use super::rows::{NewClaim, NewPosition, NewValue, PrimaryKey, StoredClaim, StoredPosition};

/// Uses the sentinel, ends the transaction with `$statement`, and restores the application's `autocommit`.
macro_rules! end_transaction {
    ($statement:literal) => {
        concat!(
            mariadb_only!("BEGIN NOT ATOMIC"),
            " RELEASE SAVEPOINT idempotent_claim; ",
            $statement,
            "; SET autocommit = coalesce(@idempotent_autocommit, 1)",
            mariadb_only!("; END"),
            "; SELECT _ascii'idempotent_claim'",
        )
    };
}

impl Store for MySql {
    // The longest rows still fit a `max_allowed_packet` of 1 MiB.
    const MAX_ROWS: usize = 500;
    // InnoDB counts whole seconds.
    const SHORT_LOCK_WAIT: Duration = Duration::from_secs(1);
    const AUTOCOMMITS_AFTER_END: bool = false;

    const COMMIT: &str = end_transaction!("COMMIT");
    const ROLLBACK: &str = end_transaction!("ROLLBACK");
    const RESET_TRANSACTION: &str = "
        ROLLBACK;
        UNLOCK TABLES;
        SET autocommit = coalesce(@idempotent_autocommit, 1);
        SELECT _ascii'idempotent_claim'";
    const REPLY_MARKER: &str = "SELECT _ascii'idempotent_claim'";

    async fn begin(connection: &mut MySqlConnection, options: BeginOptions) -> sqlx::Result<MySqlTransaction<'_>> {
        connection.begin_with(AssertSqlSafe(sql::begin(options))).await
    }

    async fn begin_and_insert<'c>(
        connection: &'c mut MySqlConnection,
        options: BeginOptions,
        claim: NewClaim<'_>,
    ) -> sqlx::Result<(MySqlTransaction<'c>, Inserted)> {
        let transaction = connection.begin_with(AssertSqlSafe(sql::begin_and_insert(options, claim))).await?;
        Ok((transaction, Inserted { tokens: vec![claim.token], scope: None }))
    }

    async fn confirm_duplicate(connection: &mut MySqlConnection, claim: PrimaryKey<'_>) -> sqlx::Result<bool> {
        durability::confirm_duplicate(connection, claim).await
    }

    async fn end_skipped(connection: &mut MySqlConnection) -> sqlx::Result<()> {
        durability::roll_back_and_sync(connection).await
    }

    async fn abandon(connection: &mut MySqlConnection) -> sqlx::Result<()> {
        let sql = format!("{}; {MYSQL_RESTORE_WAIT}", Self::RESET_TRANSACTION);
        Self::execute_checked(connection, AssertSqlSafe(sql).into_sql_str()).await
    }

    /// Always returns `false`: sqlx can misread a connection after a statement was cancelled while being prepared.
    async fn recover(connection: &mut MySqlConnection) -> bool {
        let _ = connection.ping().await;
        false
    }

    async fn create_savepoint(connection: &mut MySqlConnection, name: &str) -> sqlx::Result<bool> {
        // Outside a transaction, SAVEPOINT succeeds and does nothing. Releasing it reveals that.
        let sql = format!("SAVEPOINT {name}; RELEASE SAVEPOINT {name}; SAVEPOINT {name}");
        match connection.execute(AssertSqlSafe(sql)).await {
            Ok(_) => Ok(true),
            Err(error) if Self::classify(&error) == Failure::TransactionEnded => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn sync_on_commit(connection: &mut MySqlConnection) -> sqlx::Result<()> {
        durability::sync_on_commit(connection).await
    }

    async fn insert_claims(
        connection: &mut MySqlConnection,
        claims: &[NewClaim<'_>],
        lock_wait: Duration,
    ) -> sqlx::Result<Inserted> {
        let rows = fetch_bounded(connection, &sql::insert_claims(claims), lock_wait).await?;
        let count: i64 = rows.first().ok_or(sqlx::Error::RowNotFound)?.try_get(0)?;
        if usize::try_from(count) == Ok(claims.len()) {
            return Ok(Inserted { tokens: claims.iter().map(|claim| claim.token).collect(), scope: None });
        }

        // IGNORE also hides other errors, so a skipped row counts as a duplicate only if it exists.
        let keys: Vec<_> = claims.iter().map(|claim| claim.primary_key).collect();
        let stored = fetch_claims(connection, sql::fetch_latest_claims(&keys, "NULL")).await?;
        let stored_tokens: HashMap<_, _> = stored.iter().map(|claim| (claim.primary_key(), claim.token)).collect();
        let mut inserted = Inserted::default();
        for claim in claims {
            let Some(token) = stored_tokens.get(&claim.primary_key) else {
                // Without IGNORE, the server reports why it rejected the row.
                fetch_bounded(connection, &sql::insert_claim(*claim), lock_wait).await?;
                return Err(sqlx::Error::Protocol("`processed_messages` did not store a new claim".to_owned()));
            };
            if *token == claim.token {
                inserted.tokens.push(claim.token);
            }
        }
        Ok(inserted)
    }

    async fn fetch_claim(connection: &mut MySqlConnection, claim: PrimaryKey<'_>) -> sqlx::Result<Option<StoredClaim>> {
        let query = sqlx::query_as(sql::FETCH_CLAIM).bind(claim.consumer).bind(claim.sender).bind(claim.name);
        Ok(query.fetch_optional(connection).await?.map(StoredClaim::new))
    }

    async fn fetch_duplicates(
        connection: &mut MySqlConnection,
        claims: &[PrimaryKey<'_>],
    ) -> sqlx::Result<Vec<StoredClaim>> {
        fetch_claims(connection, sql::fetch_latest_claims(claims, "value")).await
    }

    async fn delete_claims(connection: &mut MySqlConnection, claims: &[PrimaryKey<'_>]) -> sqlx::Result<()> {
        connection.execute(AssertSqlSafe(sql::delete("processed_messages", "`key`", claims))).await.map(drop)
    }

    async fn store_values(
        connection: &mut MySqlConnection,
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
        connection: &mut MySqlConnection,
        position: NewPosition<'_>,
        lock_wait: Duration,
    ) -> sqlx::Result<bool> {
        // The count of affected rows does not tell a new row from an unchanged one. The token does.
        let stored = upsert_positions(connection, &sql::advance_position(position), &[position], lock_wait).await?;
        Ok(stored.first().ok_or(sqlx::Error::RowNotFound)?.token == position.token)
    }

    async fn lock_positions(
        connection: &mut MySqlConnection,
        positions: &[NewPosition<'_>],
        lock_wait: Duration,
    ) -> sqlx::Result<Vec<StoredPosition>> {
        upsert_positions(connection, &sql::lock_positions(positions), positions, lock_wait).await
    }

    async fn update_positions(connection: &mut MySqlConnection, positions: &[NewPosition<'_>]) -> sqlx::Result<()> {
        connection.execute(AssertSqlSafe(sql::update_positions(positions))).await.map(drop)
    }

    async fn fetch_position(
        connection: &mut MySqlConnection,
        position: PrimaryKey<'_>,
    ) -> sqlx::Result<Option<StoredPosition>> {
        let query =
            sqlx::query_as(sql::FETCH_POSITION).bind(position.consumer).bind(position.sender).bind(position.name);
        Ok(query.fetch_optional(connection).await?.map(StoredPosition::new))
    }

    async fn delete_positions(connection: &mut MySqlConnection, positions: &[PrimaryKey<'_>]) -> sqlx::Result<()> {
        let sql = sql::delete("processed_messages_positions", "entity", positions);
        connection.execute(AssertSqlSafe(sql)).await.map(drop)
    }

    async fn purge_batch(connection: &mut MySqlConnection) -> sqlx::Result<u64> {
        Ok(connection.execute(sql::PURGE).await?.rows_affected())
    }

    async fn now(connection: &mut MySqlConnection) -> sqlx::Result<i64> {
        sqlx::query_scalar("SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))")
            .fetch_one(connection)
            .await
    }

    async fn execute(connection: &mut MySqlConnection, sql: SqlStr) -> sqlx::Result<Option<String>> {
        let rows = sqlx::raw_sql(sql).fetch_all(connection).await?;
        Ok(rows.last().and_then(|row| row.try_get(0).ok()))
    }

    fn classify(error: &sqlx::Error) -> Failure {
        let error = error.as_database_error().and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>());
        match error.map(MySqlDatabaseError::number) {
            // ER_LOCK_DEADLOCK, ER_CHECKREAD
            Some(1213 | 1020) => Failure::Conflict,
            // ER_LOCK_WAIT_TIMEOUT, ER_LOCK_NOWAIT
            Some(1205 | 3572) => Failure::Busy,
            // ER_DUP_ENTRY
            Some(1062) => Failure::UniqueViolation,
            // ER_NO_SUCH_TABLE, ER_BAD_FIELD_ERROR, ER_KEY_DOES_NOT_EXITS
            Some(1146 | 1054 | 1176) => Failure::MissingTable,
            // ER_SP_DOES_NOT_EXIST, which also covers savepoints
            Some(1305) => Failure::TransactionEnded,
            // ER_OPTION_PREVENTS_STATEMENT, ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION, ER_READ_ONLY_MODE
            Some(1290 | 1792 | 1836) => Failure::ReadOnly,
            _ => Failure::Unknown,
        }
    }
}

/// Runs an `INSERT` that waits at most `lock_wait` for each lock.
async fn fetch_bounded(
    connection: &mut MySqlConnection,
    insert: &str,
    lock_wait: Duration,
) -> sqlx::Result<Vec<MySqlRow>> {
    let mysql_limit_wait = mysql_limit_wait(lock_wait);
    let mariadb_limit_wait = mariadb_limit_wait(lock_wait);
    let sql = format!(
        "SET @idempotent_wait = NULL {mysql_limit_wait}; \
         {mariadb_limit_wait} {insert}; \
         {MYSQL_RESTORE_WAIT}"
    );
    let result = connection.fetch_all(AssertSqlSafe(sql)).await;
    if result.is_err() {
        // The server skipped the rest of the request.
        connection.execute(MYSQL_RESTORE_WAIT).await?;
    }
    result
}

async fn fetch_claims(connection: &mut MySqlConnection, sql: String) -> sqlx::Result<Vec<StoredClaim>> {
    let rows = connection.fetch_all(AssertSqlSafe(sql)).await?;
    rows.iter().map(|row| FromRow::from_row(row).map(StoredClaim::new)).collect()
}

/// Runs an upsert of `positions`, and returns the rows as they are afterwards.
async fn upsert_positions(
    connection: &mut MySqlConnection,
    upsert: &str,
    positions: &[NewPosition<'_>],
    lock_wait: Duration,
) -> sqlx::Result<Vec<StoredPosition>> {
    let mut rows = fetch_bounded(connection, upsert, lock_wait).await?;
    if rows.len() < positions.len() {
        // MySQL has no RETURNING.
        rows = connection.fetch_all(AssertSqlSafe(sql::fetch_latest_positions(positions))).await?;
    }
    rows.iter().map(|row| FromRow::from_row(row).map(StoredPosition::new)).collect()
}
