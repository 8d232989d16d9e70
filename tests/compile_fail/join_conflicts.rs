//! Options that need their own transaction cannot be combined with `join`.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", join, isolation = "serializable", batch(name = "all", over = "id"))]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
