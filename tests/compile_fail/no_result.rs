//! The return type is not a `Result`.

use idempotent_runtime::idempotent;
use sqlx::{SqlitePool, SqliteTransaction};

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, event: &Event) -> i64 {
    1
}

async fn caller(pool: &SqlitePool, event: &Event) -> sqlx::Result<Option<i64>> {
    Ok(handler(pool, event).await?.value())
}

fn main() {}
