//! A template has a field in doubled braces, or after a `$`.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Order {
    id: u64,
    tenant: u64,
    part: u64,
}

#[idempotent(key = "{order.id}:$order.part", sender = "{{order.tenant}}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, order: &Order) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
