//! `allow` takes the names of rules.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", allow(missing_commit, query_in_pool))]
async fn unknown(_tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", allow("query_on_pool"))]
async fn quoted(_tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
