//! The fingerprint repeats the key.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", fingerprint = "{id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
