//! The handlers and messages that wrote `fixtures/format7`, in the module `compat::golden::format7`.

use idempotent_runtime::{Database, idempotent};
use sqlx::{Pool, Transaction};

/// The names below.
pub(crate) const NAMES: [&str; 2] = ["ledger.movable", "tests.unmoved"];

#[idempotent(key = "{id}")]
async fn unmoved<DB: Database>(_tx: &mut Transaction<'_, DB>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(consumer = "ledger.movable", key = "{id}")]
async fn movable<DB: Database>(_tx: &mut Transaction<'_, DB>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

/// Delivers every message, and returns the outcomes.
pub(crate) async fn deliver_all<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<[&'static str; 2]> {
    Ok([unmoved(pool, "evt_1").await?.as_str(), movable(pool, "evt_1").await?.as_str()])
}
