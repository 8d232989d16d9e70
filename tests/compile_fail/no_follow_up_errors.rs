//! After an invalid option the signature is still rewritten, so callers get no errors.

use idempotent_runtime::{Outcome, idempotent};
use sqlx::SqliteTransaction;

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}", retention = "a month")]
async fn handler(tx: &mut SqliteTransaction<'_>, event: &Event, mut count: u64) -> sqlx::Result<u64> {
    sqlx::query("SELECT ?").bind(&event.id).execute(&mut **tx).await?;
    count += 1;
    Ok(count)
}

async fn caller(pool: &sqlx::SqlitePool, event: &Event) -> sqlx::Result<Option<u64>> {
    let outcome: Outcome<u64> = handler(pool, event, 1).await?;
    Ok(outcome.value())
}

fn main() {}
