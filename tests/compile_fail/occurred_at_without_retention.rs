use idempotent_runtime::{UnixSeconds, idempotent};
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", occurred_at = "created")]
async fn grant(_tx: &mut SqliteTransaction<'_>, id: &str, created: UnixSeconds) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
