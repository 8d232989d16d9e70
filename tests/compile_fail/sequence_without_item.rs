//! Every item after the first would be stale.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(sequence(entity = "{partition}", number = "offset"), each = "id in ids")]
async fn each(_tx: &mut SqliteTransaction<'_>, partition: u8, offset: i64, ids: Vec<u64>) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", sequence(entity = "{partition}", number = "offset", ties = "skip"), each = "id in ids")]
async fn keyed(_tx: &mut SqliteTransaction<'_>, partition: u8, offset: i64, ids: Vec<u64>) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "{partition}", number = "offset"), batch(name = "all", over = "id"))]
async fn batch(_tx: &mut SqliteTransaction<'_>, partition: u8, offset: i64, id: u64) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
