//! `each` has no single claim to pass to the body.

use idempotent_runtime::{Claim, idempotent};
use sqlx::SqliteTransaction;

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}", each = "event in events")]
async fn handler(_tx: &mut SqliteTransaction<'_>, #[claim] claim: &Claim, events: Vec<Event>) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
