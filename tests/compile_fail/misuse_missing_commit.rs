//! A converted handler has kept its `begin()`, and lost its `commit()`.

use idempotent_runtime::idempotent;
use sqlx::{Acquire as _, SqliteTransaction};

#[idempotent(key = "{id}")]
async fn handler(db: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
    let mut tx = db.begin().await?;
    sqlx::query("DELETE FROM carts").execute(&mut *tx).await?;
    Ok(())
}

fn main() {}
