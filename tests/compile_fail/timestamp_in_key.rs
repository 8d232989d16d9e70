//! The first note must fit a timestamp, because `to_string()` would give one instant a key for each offset.

use std::time::SystemTime;

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{device}:{time}")]
async fn in_key(_tx: &mut SqliteTransaction<'_>, device: u8, time: SystemTime) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", fingerprint = "{time}")]
async fn in_fingerprint(_tx: &mut SqliteTransaction<'_>, id: u8, time: SystemTime) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
