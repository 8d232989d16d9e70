//! A float is not a sequence number.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    id: String,
    version: f64,
}

#[idempotent(sequence(entity = "{event.id}", number = "event.version"))]
async fn handler(_tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
