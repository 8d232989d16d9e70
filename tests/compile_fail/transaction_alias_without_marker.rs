//! A transaction alias needs `#[tx]`. The caller gets no follow-up error.

use idempotent_runtime::{Outcome, idempotent};
use sqlx::{SqlitePool, SqliteTransaction};

struct Event {
    id: String,
}

type Tx<'a> = SqliteTransaction<'a>;

#[idempotent(key = "{event.id}")]
async fn handler(_tx: &mut Tx<'_>, event: &Event) -> sqlx::Result<()> {
    Ok(())
}

async fn caller(pool: &SqlitePool, event: &Event) -> sqlx::Result<Outcome<()>> {
    handler(pool, event).await
}

fn main() {
    let _ = caller;
}
