//! An integer has no time unit.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    id: String,
    created: i64,
}

#[idempotent(key = "{event.id}", occurred_at = "event.created", retention = "7d")]
async fn handler(_tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
