//! A timestamp has no next number.

use idempotent_runtime::{JsonExt as _, UnixSeconds, idempotent};
use sqlx::SqliteTransaction;

#[idempotent(sequence(entity = "{id}", number = "created", consecutive_from = 1))]
async fn typed(_tx: &mut SqliteTransaction<'_>, id: u32, created: UnixSeconds) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "{id}", number = r#"event["created"].timestamp()"#, consecutive_from = 1))]
async fn untyped(_tx: &mut SqliteTransaction<'_>, id: u32, event: &serde_json::Value) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
