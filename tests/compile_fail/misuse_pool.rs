//! The body uses a pool. With `batch`, each error still appears once.

use idempotent_runtime::idempotent;
use sqlx::{SqlitePool, SqliteTransaction};

#[idempotent(key = "{id}", batch(name = "all", over = "id"))]
async fn handler(_tx: &mut SqliteTransaction<'_>, pool: &SqlitePool, id: u8) -> sqlx::Result<()> {
    sqlx::query("DELETE FROM carts").execute(pool).await?;
    pool.begin().await?.commit().await
}

fn main() {}
