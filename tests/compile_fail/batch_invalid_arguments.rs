//! `batch` needs a new function name and a message that the key uses.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", batch(name = "all"))]
async fn incomplete(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", batch(name = "same", over = "ids"))]
async fn same(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", batch(name = "grant all", over = "_tx"))]
async fn invalid_name(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", batch(name = "all", over = "cents"))]
async fn constant_key(_tx: &mut SqliteTransaction<'_>, id: u64, cents: i64) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", each = "id in ids", batch(name = "nested", over = "ids"))]
async fn with_each(_tx: &mut SqliteTransaction<'_>, ids: Vec<u64>) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
