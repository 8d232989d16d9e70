//! The first revision is 1.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", revision = 0)]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
