//! Looks up the position of an entity.

use sqlx::Pool;

use crate::database::Database;
use crate::pipeline::errors::map_table_error;
use crate::store::guard::read;
use crate::store::rows::PrimaryKey;

/// Returns the last sequence number that was applied to an entity, for example to resume a stream.
///
/// Pass `""` as `sender` if the handler has none. `entity` is in stored form: within each part, the template's
/// punctuation and everything but visible ASCII is percent-encoded. A timestamp is returned in microseconds.
///
/// # Errors
///
/// Returns database errors, and [`Error::NotMigrated`](crate::Error::NotMigrated) if the table is missing.
pub async fn position<DB: Database>(
    pool: &Pool<DB>,
    consumer: &str,
    sender: &str,
    entity: &str,
) -> sqlx::Result<Option<i64>> {
    let key = PrimaryKey { consumer, sender, name: entity };
    let stored = read(pool, async |connection| DB::fetch_position(connection, key).await).await;
    Ok(stored.map_err(map_table_error::<DB>)?.map(|position| position.number))
}
