//! Without braces, the entity is a constant. A message's id would be no remedy, because no message would be stale.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    order: u64,
    number: i64,
}

#[idempotent(sequence(entity = "orders", number = "event.number"))]
async fn fixed(_tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "event.order", number = "event.number"))]
async fn forgotten(_tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
