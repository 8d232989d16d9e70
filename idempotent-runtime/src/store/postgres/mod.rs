//! PostgreSQL, including Citus.
//!
//! The sentinel is a cursor. It cannot be read in an aborted transaction, and unlike a savepoint it starts no
//! subtransaction.

mod bind;
mod lock_wait;
mod sql;
mod values;

use std::time::Duration;

use sqlx::postgres::{PgConnection, PgDatabaseError, PgRow, PgSeverity};
use sqlx::{
    AssertSqlSafe, Connection as _, Executor as _, FromRow, PgTransaction, Postgres, Row as _, SqlSafeStr as _, SqlStr,
};

use self::bind::{bind_claim, bind_claims, bind_key, bind_positions, query_by_keys};
use self::lock_wait::{fetch_bounded, has_seen_citus, lock_timeout};
use super::interface::{BeginOptions, Failure, Inserted, Scope, Store, Values};
use super::rows::{NewClaim, NewPosition, NewValue, PrimaryKey, StoredClaim, StoredPosition};
use super::token::FORMAT_1_TOKEN;
use crate::options::Ties;

const DECLARE_SENTINEL: &str = "DECLARE idempotent_claim NO SCROLL CURSOR FOR SELECT 'idempotent_claim'";

impl Store for Postgres {
    const CHECK_SENTINEL: &str = "MOVE 0 IN idempotent_claim";
    // sqlx does not know that these end its transaction, and sends ROLLBACK with the pool's next ping. AND CHAIN gives
    // it an empty transaction to end. Otherwise the server would log a warning.
    const COMMIT: &str = "FETCH idempotent_claim; COMMIT AND CHAIN";
    const ROLLBACK: &str = "FETCH idempotent_claim; ROLLBACK AND CHAIN";
    const RESET_TRANSACTION: &str = "ROLLBACK; BEGIN; SELECT 'idempotent_claim'";

    async fn begin(connection: &mut PgConnection, options: BeginOptions) -> sqlx::Result<PgTransaction<'_>> {
        connection.begin_with(AssertSqlSafe(begin_sql(options))).await
    }

    async fn begin_and_insert<'c>(
        connection: &'c mut PgConnection,
        options: BeginOptions,
        claim: NewClaim<'_>,
    ) -> sqlx::Result<(PgTransaction<'c>, Inserted)> {
        const INVALID_PARAMETER_VALUE: &str = "22023";

        let mut transaction = Self::begin(connection, options).await?;
        if !has_seen_citus() {
            let query = bind_claim(sqlx::query(sql::INSERT_FIRST_CLAIM).bind(lock_timeout(options.lock_wait)), &claim);
            match query.fetch_optional(&mut *transaction).await {
                Ok(None) => return Ok((transaction, Inserted::default())),
                Ok(Some(row)) => {
                    return Ok((transaction, Inserted { tokens: vec![claim.token], scope: Some(decode_scope(&row)?) }));
                }
                // This is Citus. Start over, with the statement that works there.
                Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(INVALID_PARAMETER_VALUE) => {
                    transaction.execute(AssertSqlSafe(format!("ROLLBACK; {}", begin_sql(options)))).await?;
                }
                Err(error) => return Err(error),
            }
        }
        let inserted = Self::insert_claims(&mut transaction, &[claim], options.lock_wait).await?;
        Ok((transaction, inserted))
    }

    /// Does nothing: dropping the transaction has queued a ROLLBACK, and PostgreSQL flushes a commit before showing it.
    async fn abandon(_connection: &mut PgConnection) -> sqlx::Result<()> {
        Ok(())
    }

    async fn recover(connection: &mut PgConnection) -> bool {
        // With the BEGIN, the ROLLBACK has a transaction to end in any case. A read-only connection returns no row and
        // is closed, so that the pool can reconnect to the new primary.
        let sql = "BEGIN; ROLLBACK; SELECT 'idempotent_claim' WHERE current_setting('transaction_read_only') = 'off'";
        Self::execute_checked(connection, sql.into_sql_str()).await.is_ok() && !connection.is_in_transaction()
    }

    async fn create_savepoint(connection: &mut PgConnection, name: &str) -> sqlx::Result<bool> {
        match connection.execute(AssertSqlSafe(format!("SAVEPOINT {name}"))).await {
            Ok(_) => Ok(true),
            Err(error) => match Self::classify(&error) {
                Failure::TransactionEnded | Failure::TransactionAborted => Ok(false),
                _ => Err(error),
            },
        }
    }

    async fn insert_claims(
        connection: &mut PgConnection,
        claims: &[NewClaim<'_>],
        lock_wait: Duration,
    ) -> sqlx::Result<Inserted> {
        let row = match claims {
            [claim] => {
                fetch_bounded(connection, sql::INSERT_CLAIM, lock_wait, |query| bind_claim(query, claim)).await?
            }
            _ => fetch_bounded(connection, sql::INSERT_CLAIMS, lock_wait, |query| bind_claims(query, claims)).await?,
        };
        let tokens: Option<Vec<i64>> = row.try_get("tokens")?;
        Ok(Inserted { tokens: tokens.unwrap_or_default(), scope: Some(decode_scope(&row)?) })
    }

    async fn fetch_claim(connection: &mut PgConnection, claim: PrimaryKey<'_>) -> sqlx::Result<Option<StoredClaim>> {
        let row = bind_key(sqlx::query(sql::FETCH_CLAIM), claim).fetch_optional(connection).await?;
        row.map(|row| FromRow::from_row(&row).map(StoredClaim::new)).transpose()
    }

    async fn fetch_duplicates(
        connection: &mut PgConnection,
        claims: &[PrimaryKey<'_>],
    ) -> sqlx::Result<Vec<StoredClaim>> {
        let query = match claims {
            [claim] => bind_key(sqlx::query(sql::FETCH_CLAIM), *claim),
            _ => query_by_keys(sql::FETCH_CLAIMS, claims),
        };
        let rows = query.fetch_all(connection).await?;
        rows.iter().map(|row| FromRow::from_row(row).map(StoredClaim::new)).collect()
    }

    async fn delete_claims(connection: &mut PgConnection, claims: &[PrimaryKey<'_>]) -> sqlx::Result<()> {
        query_by_keys(sql::DELETE_CLAIMS, claims).execute(connection).await.map(drop)
    }

    async fn store_values(
        connection: &mut PgConnection,
        values: &[NewValue<'_>],
        scope: Option<&Scope>,
    ) -> sqlx::Result<Values> {
        values::stage(connection, values, scope).await.map(|sql| Values::Pending { sql })
    }

    async fn advance_position(
        connection: &mut PgConnection,
        position: NewPosition<'_>,
        lock_wait: Duration,
    ) -> sqlx::Result<bool> {
        let bind = |query| {
            bind_key(query, position.primary_key)
                .bind(position.number)
                .bind(position.token)
                .bind(FORMAT_1_TOKEN)
                .bind(position.format_1_divisor)
                .bind(position.ties == Ties::Run)
        };
        fetch_bounded(connection, sql::ADVANCE_POSITION, lock_wait, bind).await?.try_get("advanced")
    }

    async fn lock_positions(
        connection: &mut PgConnection,
        positions: &[NewPosition<'_>],
        lock_wait: Duration,
    ) -> sqlx::Result<Vec<StoredPosition>> {
        let row =
            fetch_bounded(connection, sql::LOCK_POSITIONS, lock_wait, |query| bind_positions(query, positions)).await?;
        decode_positions(&row)
    }

    async fn update_positions(connection: &mut PgConnection, positions: &[NewPosition<'_>]) -> sqlx::Result<()> {
        bind_positions(sqlx::query(sql::UPDATE_POSITIONS), positions).execute(connection).await.map(drop)
    }

    async fn fetch_position(
        connection: &mut PgConnection,
        position: PrimaryKey<'_>,
    ) -> sqlx::Result<Option<StoredPosition>> {
        let row = bind_key(sqlx::query(sql::FETCH_POSITION), position).fetch_optional(connection).await?;
        row.map(|row| FromRow::from_row(&row).map(StoredPosition::new)).transpose()
    }

    async fn delete_positions(connection: &mut PgConnection, positions: &[PrimaryKey<'_>]) -> sqlx::Result<()> {
        query_by_keys(sql::DELETE_POSITIONS, positions).execute(connection).await.map(drop)
    }

    async fn purge_batch(connection: &mut PgConnection) -> sqlx::Result<u64> {
        let citus_version =
            Self::execute(connection, "SELECT current_setting('citus.version', true)".into_sql_str()).await?;
        let sql = if citus_version.is_some() { sql::PURGE_CITUS } else { sql::PURGE };
        Ok(connection.execute(sql).await?.rows_affected())
    }

    async fn now(connection: &mut PgConnection) -> sqlx::Result<i64> {
        sqlx::query_scalar("SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint")
            .fetch_one(connection)
            .await
    }

    async fn execute(connection: &mut PgConnection, sql: SqlStr) -> sqlx::Result<Option<String>> {
        let rows = sqlx::raw_sql(sql).fetch_all(connection).await?;
        Ok(rows.last().and_then(|row| row.try_get(0).ok()))
    }

    fn classify(error: &sqlx::Error) -> Failure {
        let error = error.as_database_error().and_then(|error| error.try_downcast_ref::<PgDatabaseError>());
        let Some(error) = error.filter(|error| error.severity() == PgSeverity::Error) else { return Failure::Unknown };
        match error.code() {
            // serialization_failure, deadlock_detected
            "40001" | "40P01" => Failure::Conflict,
            // lock_not_available, query_canceled
            "55P03" | "57014" => Failure::Busy,
            // undefined_table, undefined_column, no unique index for ON CONFLICT
            "42P01" | "42703" | "42P10" => Failure::MissingTable,
            // invalid_cursor_name, invalid_savepoint_specification, no_active_sql_transaction
            "34000" | "3B001" | "25P01" => Failure::TransactionEnded,
            "25P02" => Failure::TransactionAborted,
            "25006" => Failure::ReadOnly,
            // An operator ended the session, or Citus lost a worker. Either can happen after the commit.
            code if code.starts_with("57") || code.starts_with("08") => Failure::Unknown,
            _ => Failure::Refused,
        }
    }
}

fn begin_sql(options: BeginOptions) -> String {
    match options.isolation {
        Some(level) => format!("BEGIN ISOLATION LEVEL {}; {DECLARE_SENTINEL}", level.as_sql()),
        None => format!("BEGIN; {DECLARE_SENTINEL}"),
    }
}

fn decode_scope(row: &PgRow) -> sqlx::Result<Scope> {
    Ok(Scope { role: row.try_get("role")?, search_path: row.try_get("search_path")? })
}

/// Turns the parallel arrays of [`sql::LOCK_POSITIONS`] into rows.
fn decode_positions(row: &PgRow) -> sqlx::Result<Vec<StoredPosition>> {
    let consumers: Vec<String> = row.try_get("consumers")?;
    let senders: Vec<String> = row.try_get("senders")?;
    let entities: Vec<String> = row.try_get("entities")?;
    let numbers: Vec<i64> = row.try_get("numbers")?;
    let tokens: Vec<i64> = row.try_get("tokens")?;
    let mut positions = Vec::new();
    for (index, ((consumer, sender), entity)) in consumers.into_iter().zip(senders).zip(entities).enumerate() {
        positions.push(StoredPosition::new((consumer, sender, entity, numbers[index], tokens[index])));
    }
    Ok(positions)
}
