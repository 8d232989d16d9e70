//! The handler cannot take ownership of the transaction.

use idempotent_runtime::idempotent;
use sqlx::{SqlitePool, SqliteTransaction};

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}")]
async fn handler(mut tx: SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    sqlx::query("SELECT ?").bind(&event.id).execute(&mut *tx).await?;
    tx.commit().await
}

async fn caller(pool: &SqlitePool, event: &Event) -> sqlx::Result<bool> {
    Ok(handler(pool, event).await?.is_processed())
}

fn main() {}
