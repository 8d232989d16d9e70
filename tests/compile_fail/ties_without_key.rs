//! Without a key, a redelivery would run as a tie.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(sequence(entity = "{id}", number = "id", ties = "run"))]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
