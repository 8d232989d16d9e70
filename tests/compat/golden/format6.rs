//! The handlers and messages that wrote `fixtures/format6`, in a crate named `compat`.

use std::time::SystemTime;

use idempotent_runtime::{Database, idempotent};
use sqlx::{Pool, Transaction};

/// The names below.
pub(crate) const NAMES: [&str; 4] = ["ledger.revised", "tests.discontinued", "tests.unrevised", "tests.without_key"];

idempotent_runtime::removed!("tests.discontinued");

#[idempotent(key = "{id}")]
async fn unrevised<DB: Database>(_tx: &mut Transaction<'_, DB>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(
    consumer = "ledger.revised",
    key = "{{v1}}/{id}.{line}",
    sender = "shop:{tenant}",
    sequence(entity = "order-{id}", number = "line", ties = "run"),
    occurred_at = "created",
    retention = "36000d",
    revision = 3
)]
async fn revised<DB: Database>(
    _tx: &mut Transaction<'_, DB>,
    tenant: &str,
    id: &str,
    line: i64,
    created: SystemTime,
) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sender = "kafka", sequence(entity = "{topic}", number = "offset"))]
async fn without_key<DB: Database>(_tx: &mut Transaction<'_, DB>, topic: &str, offset: i64) -> sqlx::Result<()> {
    Ok(())
}

/// Delivers every message, and returns the outcomes.
pub(crate) async fn deliver_all<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<[&'static str; 3]> {
    Ok([
        unrevised(pool, "evt_1").await?.as_str(),
        revised(pool, "acme", "evt_1", 2, SystemTime::now()).await?.as_str(),
        without_key(pool, "orders", 41).await?.as_str(),
    ])
}
