//! The compiler's suggestion applies to the signature as the user wrote it.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: &str) -> sqlx::Result<&str> {
    Ok(id)
}

fn main() {}
