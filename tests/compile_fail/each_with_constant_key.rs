//! The key does not use the item.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    id: String,
}

#[idempotent(key = "{day}", each = "event in events")]
async fn handler(_tx: &mut SqliteTransaction<'_>, day: u32, events: Vec<Event>) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
