//! Each option of an earlier release names its replacement.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", horizon = "3d", missing = "process", expired = "skip", retry = 3)]
async fn handler(_tx: &mut SqliteTransaction<'_>, #[message] id: u64) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
