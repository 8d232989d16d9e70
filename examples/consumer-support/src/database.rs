//! Connects to the database and creates the tables.

use std::time::Duration;

use anyhow::Context as _;
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;

use crate::repairs;
use crate::settings::required_setting;
use crate::timeout::with_database_timeout;

/// Shorter than sqlx's 30 seconds, so that an outage is logged promptly and does not hold up a shutdown.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to `DATABASE_URL`, creates the library's tables and that of [`repairs`], and runs `schema`.
///
/// # Errors
///
/// Fails if the variable is not set, the database is unreachable, or the tables cannot be created.
pub async fn open_database(schema: &'static str) -> anyhow::Result<PgPool> {
    let url = required_setting("DATABASE_URL", "postgres://user:password@localhost/app")?;
    let options = PgPoolOptions::new().acquire_timeout(ACQUIRE_TIMEOUT);
    let pool = options.connect(&url).await.context("cannot connect to DATABASE_URL")?;
    idempotent_runtime::migrate(&pool).await?;
    with_database_timeout(create_tables(&pool, schema)).await.context("cannot create the tables")?;
    repairs::create_table(&pool).await.context("cannot create the table for repairs")?;
    Ok(pool)
}

pub(crate) async fn create_tables(pool: &PgPool, schema: &'static str) -> sqlx::Result<()> {
    // Without the lock, `CREATE TABLE IF NOT EXISTS` can fail when two instances start at once.
    let mut tx = pool.begin().await?;
    sqlx::raw_sql("SELECT pg_advisory_xact_lock(1)").execute(&mut *tx).await?;
    sqlx::raw_sql(schema).execute(&mut *tx).await?;
    tx.commit().await
}
