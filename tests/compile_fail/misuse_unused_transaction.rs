//! A converted handler still gives its helper the pool.

#![allow(unused_variables)]

use idempotent_runtime::idempotent;
use sqlx::{SqlitePool, SqliteTransaction};

async fn empty_carts(pool: &SqlitePool) -> sqlx::Result<()> {
    sqlx::query("DELETE FROM carts").execute(pool).await.map(drop)
}

#[idempotent(key = "{id}")]
async fn handler(tx: &mut SqliteTransaction<'_>, pool: &SqlitePool, id: u8) -> sqlx::Result<()> {
    empty_carts(pool).await
}

fn main() {}
