//! Valid handlers that resemble rejected ones.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

#[idempotent(key = "{id}", consumer = "{billing}.{}.{identity}.{{id}}.{id")]
async fn literal_braces(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "{partition}", number = "offset"), each = "offset in _offsets")]
async fn shared_entity(_tx: &mut SqliteTransaction<'_>, partition: u8, _offsets: Vec<i64>) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(sequence(entity = "{id}", number = "version"), each = "id in _ids")]
async fn shared_number(_tx: &mut SqliteTransaction<'_>, version: u8, _ids: Vec<u64>) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", sequence(entity = "{order}", number = "version", ties = "run"), each = "id in _ids")]
async fn all_tied(_tx: &mut SqliteTransaction<'_>, order: u8, version: u8, _ids: Vec<u64>) -> sqlx::Result<()> {
    Ok(())
}
