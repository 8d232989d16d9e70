//! No lint level allows a rule. `allow(…)` covers only the rules that it names, and only in its own handler.

#![allow(deprecated, warnings)]

use idempotent_runtime::idempotent;
use sqlx::{SqlitePool, SqliteTransaction};

#[allow(deprecated)]
#[idempotent(key = "{id}", fingerprint = "{id}", allow(connection_from_pool, default_in_key))]
async fn other_rules(_tx: &mut SqliteTransaction<'_>, pool: &SqlitePool, id: u8) -> sqlx::Result<()> {
    #[allow(deprecated)]
    sqlx::query("DELETE FROM carts").execute(pool).await?;
    Ok(())
}

#[idempotent(key = "{id}", allow(missing_commit))]
async fn one_of_two_rules(_tx: &mut SqliteTransaction<'_>, pool: &SqlitePool, id: u8) -> sqlx::Result<()> {
    let mut dry_run = pool.begin().await?;
    sqlx::query("DELETE FROM carts").execute(&mut *dry_run).await?;
    Ok(())
}

fn main() {}
