//! An index must be a literal.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{ids[index]}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, ids: &[u64], index: usize) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
