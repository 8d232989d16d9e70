//! Two messages with different keys can share a number.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", sequence(entity = "{account}", number = "block"))]
async fn transfer(_tx: &mut SqliteTransaction<'_>, id: &str, account: u64, block: i64) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
