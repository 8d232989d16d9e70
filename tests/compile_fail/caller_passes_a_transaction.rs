//! The caller passes a transaction to a handler that takes a pool.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    Ok(())
}

async fn caller(pool: &sqlx::SqlitePool, event: &Event) -> sqlx::Result<()> {
    handler(&mut pool.begin().await?, event).await?;
    Ok(())
}

fn main() {}
