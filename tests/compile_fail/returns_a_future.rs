//! The handler returns a future instead of being an `async fn`.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}")]
fn handler(_tx: &mut SqliteTransaction<'_>, id: u64) -> impl Future<Output = sqlx::Result<u64>> {
    async move { Ok(id) }
}

fn main() {}
