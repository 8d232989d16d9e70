//! The attribute is on a trait method without a body.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Event {
    id: String,
}

trait Handler {
    #[idempotent(key = "{event.id}")]
    async fn handle(&self, tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()>;
}

fn main() {}
