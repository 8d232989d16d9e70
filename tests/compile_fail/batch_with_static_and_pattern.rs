//! A body with a `static` is shared, and receives its arguments by name.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", batch(name = "all", over = "id"))]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u64, _: u8) -> sqlx::Result<()> {
    static LIMIT: u8 = 1;
    Ok(())
}

fn main() {}
