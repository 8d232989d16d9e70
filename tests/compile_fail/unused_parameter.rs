//! Unused parameters are still reported, and a use in the key counts.

#![deny(unused_variables, unused_mut)]

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, event: &Event, nobody: u8, mut unchanged: u8) -> sqlx::Result<u8> {
    Ok(unchanged)
}

fn main() {}
