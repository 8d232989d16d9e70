//! The key names the entity, and not one of its versions.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", sequence(entity = "{id}", number = "version", ties = "skip"))]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u8, version: u8) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
