//! The attribute is applied twice.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}")]
#[idempotent(key = "{id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<u64> {
    Ok(id)
}

fn main() {}
