//! `#[automock]` copies the attribute to the mock. The reference has the recipe that works.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Books;

#[mockall::automock]
impl Books {
    #[idempotent(key = "{id}")]
    async fn handler(&self, _tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
        Ok(())
    }
}

fn main() {}
