//! An enum has no fields, even if all its variants do.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

enum Event {
    Paid { id: String },
    Refunded { id: String },
}

#[idempotent(key = "{event.id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
