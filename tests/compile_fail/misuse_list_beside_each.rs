//! `each` filters only one of two parallel lists.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", each = "id in ids")]
async fn handler(_tx: &mut SqliteTransaction<'_>, ids: Vec<u8>, cents: Vec<i64>) -> sqlx::Result<()> {
    println!("{:?}", ids.iter().zip(cents));
    Ok(())
}

fn main() {}
