//! `#[allow(deprecated)]` on a handler silences every warning, as each of them says.

use idempotent_runtime::idempotent;
use sqlx::{Connection as _, SqlitePool, SqliteTransaction, query};

#[allow(deprecated)]
#[idempotent(
    key = "{id.unwrap_or_default()}",
    sender = "version",
    sequence(entity = "{id.unwrap_or_default()}", number = "number"),
    fingerprint = "{id.unwrap_or_default()}"
)]
async fn allowed_above(db: &mut SqliteTransaction<'_>, id: Option<u8>, number: u8, version: u8) -> sqlx::Result<()> {
    let mut tx = db.begin().await?;
    query("").bind(version).execute(&mut *tx).await.map(drop)
}

#[idempotent(key = "{id}", each = "id in ids")]
#[allow(deprecated)]
async fn allowed_below(
    _tx: &mut SqliteTransaction<'_>,
    pool: &SqlitePool,
    ids: Vec<u8>,
    cents: &[i64],
) -> sqlx::Result<()> {
    query("").bind(ids[0]).bind(cents[0]).execute(pool).await?;
    pool.acquire().await.map(drop)
}

#[idempotent(key = "{id}", sender = "shop", batch(name = "all_inside", over = "id"))]
async fn allowed_inside(_tx: &mut SqliteTransaction<'_>, pool: &SqlitePool, id: u8, shop: u8) -> sqlx::Result<()> {
    #![allow(deprecated)]
    query("").bind(shop).execute(pool).await.map(drop)
}

#[allow(deprecated)]
#[idempotent(key = "{id}", batch(name = "all_with_static", over = "id"))]
async fn allowed_with_static(_tx: &mut SqliteTransaction<'_>, pool: &SqlitePool, id: u8) -> sqlx::Result<()> {
    static SQL: &str = "";
    query(SQL).execute(pool).await.map(drop)
}

#[idempotent(key = "{id}")]
async fn one_statement(_tx: &mut SqliteTransaction<'_>, replica: &SqlitePool, id: u8) -> sqlx::Result<bool> {
    #[allow(deprecated)]
    let row = query("").fetch_optional(replica).await?;
    Ok(row.is_some())
}

#[idempotent(key = "{id}")]
async fn one_transaction(db: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
    #[allow(deprecated)]
    let mut dry_run = db.begin().await?;
    query("").execute(&mut *dry_run).await.map(drop)
}
