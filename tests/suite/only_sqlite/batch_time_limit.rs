//! The connection of a cancelled body stays open, because it may hold the whole database.

use std::cell::Cell;

use idempotent_runtime::{Claim, deliver_batch, migrate};
use sqlx::sqlite::SqlitePoolOptions;

use crate::suite::batch::labels;

#[tokio::test]
async fn a_database_in_memory_survives_a_cancelled_body() {
    let pool = SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await.unwrap();
    migrate(&pool).await.unwrap();
    let has_stalled = Cell::new(false);
    let results = deliver_batch(&pool, (0..3).map(|id| Claim::new("tests", id)), async |_, _| -> sqlx::Result<()> {
        if has_stalled.replace(true) { Ok(()) } else { std::future::pending().await }
    });
    assert_eq!(labels(&results.await.unwrap()), ["processed"; 3]);
}
