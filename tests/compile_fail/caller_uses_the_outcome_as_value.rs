//! The caller expects `T` instead of `Outcome<T>`.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<u64> {
    Ok(1)
}

async fn caller(pool: &sqlx::SqlitePool, event: &Event) -> sqlx::Result<u64> {
    handler(pool, event).await
}

fn main() {}
