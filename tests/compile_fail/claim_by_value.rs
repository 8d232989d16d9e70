//! `#[claim]` requires a reference.

use idempotent_runtime::{Claim, idempotent};
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u8, #[claim] claim: Claim) -> sqlx::Result<String> {
    Ok(claim.idempotency_key("charge"))
}

fn main() {}
