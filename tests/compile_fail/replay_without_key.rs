//! `replay` requires `key`.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    id: String,
    version: u32,
}

#[idempotent(sequence(entity = "{event.id}", number = "event.version"), replay)]
async fn handler(_tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
