//! The handler declares a pool instead of a transaction.

use idempotent_runtime::{Outcome, idempotent};
use sqlx::SqlitePool;

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}")]
async fn handler(pool: &SqlitePool, event: &Event) -> sqlx::Result<()> {
    sqlx::query("SELECT ?").bind(&event.id).execute(pool).await?;
    Ok(())
}

async fn caller(pool: &SqlitePool, event: &Event) -> sqlx::Result<bool> {
    Ok(matches!(handler(pool, event).await?, Outcome::Processed(())))
}

fn main() {}
