//! A Kinesis sequence number does not fit `i64`.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(sequence(entity = "{shard}", number = "number"))]
async fn handler(_tx: &mut SqliteTransaction<'_>, shard: &str, number: String) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
