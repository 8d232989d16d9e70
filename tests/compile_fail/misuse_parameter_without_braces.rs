//! A template names a parameter, and does not use its value.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{key}", sender = "account", replay)]
async fn handler(_tx: &mut SqliteTransaction<'_>, key: &str, account: i64) -> sqlx::Result<()> {
    println!("{account}");
    Ok(())
}

fn main() {}
