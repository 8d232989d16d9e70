//! The handlers and messages that wrote `fixtures/format4`.
//!
//! That program also had a handler `retired`, so that the fixture has a name which this one lacks.

use idempotent_runtime::{Database, idempotent};
use sqlx::{Pool, Transaction};

/// The names of the handlers below.
pub(crate) const NAMES: [&str; 2] = [r#"it's."a\name""#, "tests.wind_up"];

#[idempotent(key = "{id}")]
async fn wind_up<DB: Database>(_tx: &mut Transaction<'_, DB>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(consumer = r#"it's."a\name""#, sequence(entity = "{account}", number = "version"))]
async fn named<DB: Database>(_tx: &mut Transaction<'_, DB>, account: u8, version: i64) -> sqlx::Result<()> {
    Ok(())
}

/// Delivers every message, and returns the outcomes.
pub(crate) async fn deliver_all<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<[&'static str; 2]> {
    Ok([wind_up(pool, "evt_1").await?.as_str(), named(pool, 7, 3).await?.as_str()])
}
