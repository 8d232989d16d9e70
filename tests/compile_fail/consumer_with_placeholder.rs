//! `consumer` is not a template, so all groups would share their claims.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Worker {
    group: String,
}

impl Worker {
    #[idempotent(key = "{id}", consumer = "{self.group}")]
    async fn field(&self, _tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
        Ok(())
    }
}

#[idempotent(key = "{id}", consumer = "{v1}.billing-{group}")]
async fn parameter(_tx: &mut SqliteTransaction<'_>, id: u64, group: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", consumer = "{id}", each = "id in ids")]
async fn item(_tx: &mut SqliteTransaction<'_>, ids: Vec<u64>) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
