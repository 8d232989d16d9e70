//! Messages without an id get a default one.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id.unwrap_or_default()}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: Option<u8>) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
