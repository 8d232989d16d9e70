//! `each` names an unknown parameter. The caller gets no follow-up error.

use idempotent_runtime::{Batch, idempotent};
use sqlx::{SqlitePool, SqliteTransaction};

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}", each = "event in evnts")]
async fn handler(_tx: &mut SqliteTransaction<'_>, events: Vec<Event>) -> sqlx::Result<usize> {
    Ok(events.len())
}

async fn caller(pool: &SqlitePool, events: Vec<Event>) -> sqlx::Result<Batch<usize>> {
    handler(pool, events).await
}

fn main() {
    let _ = caller;
}
