//! The handlers and messages that wrote `fixtures/format5`, in a crate named `compat`.

use idempotent_runtime::{Database, idempotent};
use sqlx::{Pool, Transaction};

/// The names below.
pub(crate) const NAMES: [&str; 3] = ["ledger.stated", "tests.unstated", "tests.withdrawn"];

idempotent_runtime::removed!("tests.withdrawn");

#[idempotent(key = "{id}")]
async fn unstated<DB: Database>(_tx: &mut Transaction<'_, DB>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(consumer = "ledger.stated", key = "{id}")]
async fn stated<DB: Database>(_tx: &mut Transaction<'_, DB>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

/// Delivers every message, and returns the outcomes.
pub(crate) async fn deliver_all<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<[&'static str; 2]> {
    Ok([unstated(pool, "evt_1").await?.as_str(), stated(pool, "evt_1").await?.as_str()])
}
