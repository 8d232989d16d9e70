//! A replayed value cannot borrow from the message.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}", replay)]
async fn handler<'a>(_tx: &mut SqliteTransaction<'_>, event: &'a Event) -> sqlx::Result<&'a str> {
    Ok(&event.id)
}

fn main() {}
