//! The hint for a fingerprint is about content, not about ids.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[derive(serde::Serialize)]
struct Payment;

#[idempotent(key = "{id}", fingerprint = "{payment}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u64, payment: &Payment) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
