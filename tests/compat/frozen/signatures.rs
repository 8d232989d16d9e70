//! The signatures that the attribute accepts and generates.

use std::sync::Arc;

use idempotent_runtime::guide::{http, keys, moving, operating, order, scale, services, transports};
use idempotent_runtime::{Batch, Claim, Outcome, deliver, deliver_each, idempotent, migrate, position, purge, replay};
use sqlx::{
    MySqlConnection, MySqlPool, MySqlTransaction, PgConnection, PgPool, PgTransaction, SqliteConnection, SqlitePool,
    SqliteTransaction,
};

type Tx<'c> = SqliteTransaction<'c>;
type AppResult<T> = Result<T, AppError>;
type BoxError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct AppError(#[from] sqlx::Error);

/// Declares the rewritten signatures.
trait Ledger {
    fn grant(&self, pool: &SqlitePool, id: u64) -> impl Future<Output = sqlx::Result<Outcome<i64>>> + Send;

    async fn grant_all(&mut self, pool: &SqlitePool, ids: Vec<u64>) -> sqlx::Result<Batch<usize>>;
}

struct Books {
    tenant: String,
}

impl Ledger for Books {
    #[idempotent(key = "{id}", sender = "{self.tenant}")]
    async fn grant(&self, tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<i64> {
        sqlx::query_scalar("UPDATE account SET cents = cents + 5 RETURNING cents").fetch_one(&mut **tx).await
    }

    #[idempotent(key = "{id}", each = "id in ids", retention = "90m")]
    async fn grant_all(&mut self, tx: &mut SqliteTransaction<'_>, ids: Vec<u64>) -> sqlx::Result<usize> {
        self.tenant.clear();
        Ok(ids.len())
    }
}

#[idempotent(key = "{id}", retention = "12h")]
async fn with_aliases<'a>(id: &'a str, #[tx] tx: &mut Tx<'_>) -> AppResult<&'a str> {
    Ok(id)
}

#[idempotent(key = "{id}")]
async fn sqlite_connection(connection: &mut SqliteConnection, id: u64) -> anyhow::Result<i64> {
    Ok(sqlx::query_scalar("SELECT cents FROM account").fetch_one(connection).await?)
}

#[idempotent(key = "{id}")]
async fn postgres_transaction(tx: &mut PgTransaction<'_>, id: &str) -> Result<(), BoxError> {
    sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(())
}

#[idempotent(key = "{id}", replay)]
async fn postgres_connection(connection: &mut PgConnection, id: &str) -> Result<i32, AppError> {
    Ok(sqlx::query_scalar("SELECT 1").fetch_one(connection).await?)
}

#[idempotent(key = "{id}", each = "id in ids")]
async fn mysql_transaction(tx: &mut MySqlTransaction<'_>, ids: Vec<&str>) -> sqlx::Result<()> {
    sqlx::query("SELECT 1").execute(&mut **tx).await.map(drop)
}

#[idempotent(key = "{id}")]
async fn mysql_connection(connection: &mut MySqlConnection, id: u64) -> sqlx::Result<i32> {
    sqlx::query_scalar("SELECT 1").fetch_one(connection).await
}

/// Checked by the compiler: every call can be spawned, and takes `&Arc<Pool>`.
fn spawn_everything(postgres: Arc<PgPool>, mysql: Arc<MySqlPool>, claim: Claim) {
    tokio::spawn(async move {
        let _: Result<Outcome<()>, BoxError> = postgres_transaction(&postgres, "id").await;
        let _: Result<Outcome<i32>, AppError> = postgres_connection(&postgres, "id").await;
        let _: sqlx::Result<Batch<()>> = mysql_transaction(&mysql, vec!["id"]).await;
        let _: sqlx::Result<Outcome<i32>> = mysql_connection(&mysql, 1).await;
        migrate(&postgres).await?;
        migrate(&mysql).await?;
        purge(&postgres).await?;
        position(&mysql, "consumer", "", "entity").await?;
        claim.insert(&mut postgres.begin().await?).await?;
        deliver(&postgres, &claim, async |tx| sqlx::query("SELECT 1").execute(&mut **tx).await).await?;
        replay(&mysql, &claim, async |_| Ok::<_, sqlx::Error>(1)).await?;
        deliver_each(&postgres, vec![(claim, 1)], async |_, new| Ok::<_, sqlx::Error>(new)).await
    });
}

#[tokio::test]
async fn callers_pass_a_pool_and_get_an_outcome() -> anyhow::Result<()> {
    let pool = Arc::new(SqlitePool::connect("sqlite::memory:").await?);
    migrate(&pool).await?;
    sqlx::query("CREATE TABLE account AS SELECT 0 AS cents").execute(&*pool).await?;

    let mut books = Books { tenant: "acme".to_owned() };
    assert_eq!(books.grant(&pool, 1).await?, Outcome::Processed(5));
    assert_eq!(books.grant(&pool, 1).await?, Outcome::Duplicate);
    assert_eq!(books.grant_all(&pool, vec![1, 2, 1]).await?.output, Some(2));
    assert_eq!(with_aliases("id", &pool).await?, Outcome::Processed("id"));
    assert_eq!(tokio::spawn(async move { sqlite_connection(&pool, 1).await }).await??, Outcome::Processed(5));
    Ok(())
}
