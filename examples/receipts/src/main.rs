//! Creates the library's tables in the SQLite database at `DATABASE_URL`.

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let pool = sqlx::SqlitePool::connect(&std::env::var("DATABASE_URL")?).await?;
    Ok(idempotent_runtime::migrate(&pool).await?)
}
