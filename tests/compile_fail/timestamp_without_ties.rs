use std::time::SystemTime;

use idempotent_runtime::{UnixSeconds, idempotent};
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", sequence(entity = "{order}", number = "created"))]
async fn update(_tx: &mut SqliteTransaction<'_>, id: &str, order: u64, created: UnixSeconds) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "{sensor}", number = "time"))]
async fn measure(_tx: &mut SqliteTransaction<'_>, sensor: &str, time: Option<&SystemTime>) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
