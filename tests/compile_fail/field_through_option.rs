//! The path to the key passes through an `Option`.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Data {
    id: String,
}

struct Event {
    data: Option<Data>,
}

#[idempotent(key = "{event.data.id}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{data.id}")]
async fn optional_parameter(_tx: &mut SqliteTransaction<'_>, data: &Option<Data>) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
