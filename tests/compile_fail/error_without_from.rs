//! The error type must implement `From<sqlx::Error>`.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    id: String,
}

struct Refused;

#[idempotent(key = "{event.id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, event: &Event) -> Result<(), Refused> {
    Err(Refused)
}

fn main() {}
