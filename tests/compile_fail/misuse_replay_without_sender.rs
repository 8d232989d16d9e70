//! Two clients that choose the same key would share one response. A fixed sender separates no clients.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{key}", replay)]
async fn pay(_tx: &mut SqliteTransaction<'_>, key: &str) -> sqlx::Result<i64> {
    Ok(1)
}

#[idempotent(key = "{key}", sender = "", replay, batch(name = "refund_all", over = "key"))]
async fn refund(_tx: &mut SqliteTransaction<'_>, key: &str) -> sqlx::Result<i64> {
    Ok(1)
}

#[idempotent(key = "{key}", sender = "api", replay)]
async fn transfer(_tx: &mut SqliteTransaction<'_>, key: &str) -> sqlx::Result<i64> {
    Ok(1)
}

fn main() {}
