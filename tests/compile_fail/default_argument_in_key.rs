//! A default with an argument is not a field, and is not advised either.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = r#"{id.unwrap_or("")}"#)]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: Option<&str>) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
