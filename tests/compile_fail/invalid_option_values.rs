//! `isolation`, `wait` and `ties` accept only their documented values.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", isolation = "snapshot", wait = "2")]
async fn transaction(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", sequence(entity = "{id}", number = "id", ties = "both"))]
async fn unknown(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", sequence(entity = "{id}", number = "id"), ties = "run")]
async fn misplaced(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
