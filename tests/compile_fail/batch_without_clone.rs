//! Every run of the body needs its own copy of an owned argument.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Token;

#[idempotent(key = "{id}", batch(name = "all", over = "id"))]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: u64, token: Token) -> sqlx::Result<()> {
    drop(token);
    Ok(())
}

fn main() {}
