//! `6m` reads as six months.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", retention = "6m")]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
