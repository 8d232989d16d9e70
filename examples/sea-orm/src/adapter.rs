//! Runs SeaORM queries in a handler's sqlx transaction.
//!
//! 1. Copy this file into your service, and add the crates that it uses from this example's `Cargo.toml`.
//! 2. In the handler, pass `&adapter::Connection::new(tx)` wherever your entities take a connection.
//! 3. Make `adapter::Error` the handler's error type. It lets `Disposition::of` see the cause of a `DbErr`.
//! 4. Call the handler with the pool from `database.get_postgres_connection_pool()`.
//!
//! For MySQL or SQLite, change the sqlx types and the `DbBackend`.

use std::fmt;
use std::sync::Arc;

use sea_orm::{ConnectionTrait, DbBackend, DbErr, ExecResult, QueryResult, RuntimeErr, Statement, Values};
use sea_query_sqlx::SqlxValues;
use sqlx::query::Query;
use sqlx::{AssertSqlSafe, Executor as _, PgConnection, Postgres};
use tokio::sync::Mutex;

/// A borrowed sqlx transaction that can be passed wherever SeaORM takes a [`ConnectionTrait`].
///
/// It does not implement `TransactionTrait`: SeaORM can only begin transactions on connections that it owns.
pub(crate) struct Connection<'tx> {
    /// SeaORM queries through `&self`, while sqlx needs `&mut`.
    inner: Mutex<&'tx mut PgConnection>,
}

impl<'tx> Connection<'tx> {
    pub(crate) fn new(tx: &'tx mut PgConnection) -> Self {
        Self { inner: Mutex::new(tx) }
    }
}

#[async_trait::async_trait]
impl ConnectionTrait for Connection<'_> {
    fn get_database_backend(&self) -> DbBackend {
        DbBackend::Postgres
    }

    async fn execute_raw(&self, statement: Statement) -> Result<ExecResult, DbErr> {
        let result = self.inner.lock().await.execute(to_query(statement)).await.map_err(exec_error)?;
        Ok(result.into())
    }

    async fn execute_unprepared(&self, sql: &str) -> Result<ExecResult, DbErr> {
        let result = self.inner.lock().await.execute(AssertSqlSafe(sql.to_owned())).await.map_err(exec_error)?;
        Ok(result.into())
    }

    async fn query_one_raw(&self, statement: Statement) -> Result<Option<QueryResult>, DbErr> {
        let row = self.inner.lock().await.fetch_optional(to_query(statement)).await.map_err(query_error)?;
        Ok(row.map(QueryResult::from))
    }

    async fn query_all_raw(&self, statement: Statement) -> Result<Vec<QueryResult>, DbErr> {
        let rows = self.inner.lock().await.fetch_all(to_query(statement)).await.map_err(query_error)?;
        Ok(rows.into_iter().map(QueryResult::from).collect())
    }
}

/// Converts a statement, keeping its values as bind parameters.
fn to_query(statement: Statement) -> Query<'static, Postgres, SqlxValues> {
    let values = statement.values.unwrap_or(Values(Vec::new()));
    sqlx::query_with(AssertSqlSafe(statement.sql), SqlxValues(values))
}

fn exec_error(error: sqlx::Error) -> DbErr {
    DbErr::Exec(RuntimeErr::SqlxError(Arc::new(error)))
}

fn query_error(error: sqlx::Error) -> DbErr {
    DbErr::Query(RuntimeErr::SqlxError(Arc::new(error)))
}

/// The error type for handlers that use SeaORM.
///
/// A handler's error must convert from `sqlx::Error`, which [`DbErr`] does not. `DbErr` also omits the sqlx error from
/// its chain of sources, where `Disposition::of` looks for it.
#[derive(Debug)]
pub(crate) struct Error(pub(crate) DbErr);

impl From<DbErr> for Error {
    fn from(error: DbErr) -> Self {
        Self(error)
    }
}

impl From<sqlx::Error> for Error {
    fn from(error: sqlx::Error) -> Self {
        Self(exec_error(error))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match &self.0 {
            DbErr::Exec(RuntimeErr::SqlxError(error)) | DbErr::Query(RuntimeErr::SqlxError(error)) => Some(&**error),
            other => Some(other),
        }
    }
}
