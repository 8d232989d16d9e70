//! `consecutive_from` takes an integer, belongs to `sequence`, and excludes ties.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", sequence(entity = "{id}", number = "version", consecutive_from = 1, ties = "run"))]
async fn with_ties(_tx: &mut SqliteTransaction<'_>, id: u32, version: u32) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "{id}", number = "version", consecutive_from = "1"))]
async fn quoted(_tx: &mut SqliteTransaction<'_>, id: u32, version: u32) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "{id}", number = "version", consecutive_from = 9223372036854775808))]
async fn too_large(_tx: &mut SqliteTransaction<'_>, id: u32, version: u32) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", consecutive_from = 1)]
async fn without_sequence(_tx: &mut SqliteTransaction<'_>, id: u32) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
