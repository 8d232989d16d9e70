//! Deletes a batch of expired claims on PostgreSQL and Citus.
//!
//! Batches use `READ COMMITTED` whatever the default is, so that concurrent purges do not conflict.

use sqlx::{AssertSqlSafe, Executor as _, PgConnection, Postgres};

use crate::store::purge::{PurgeCursor, read_batch};
use crate::store::request::fetch_text;

/// JSON writes a timestamp with its offset, whatever the session's `DateStyle` is.
const LAST_EXPIRY: &str = "to_json(max(expires_at)) #>> '{}'";

/// Deleting by `ctid` saves an index lookup for each row, and `tableoid` tells partitions apart.
///
/// If its statistics are out of date, the planner expects few expired claims. It would then sort all of them for each
/// batch, or compare each row of a batch with every other. The settings rule out both plans. Without the index a sort is
/// unavoidable, and its inflated cost must not start the JIT compiler.
pub(super) async fn delete_batch(connection: &mut PgConnection, cursor: &mut PurgeCursor) -> sqlx::Result<u64> {
    let (is_expired, limit) = (is_expired(cursor), cursor.limit);
    let sql = format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED;
        SET LOCAL enable_sort = off;
        SET LOCAL enable_nestloop = off;
        SET LOCAL jit = off;
        WITH expired AS MATERIALIZED (
            SELECT tableoid AS table_id, ctid AS row_id FROM processed_messages
            WHERE {is_expired}
            ORDER BY expires_at LIMIT {limit}
            FOR UPDATE SKIP LOCKED
        ), deleted AS (
            DELETE FROM processed_messages
            WHERE ctid = ANY (ARRAY(SELECT row_id FROM expired))
                AND (tableoid, ctid) IN (SELECT table_id, row_id FROM expired)
            RETURNING expires_at
        )
        SELECT {LAST_EXPIRY}, count(*) FROM deleted;
        COMMIT"
    );
    read_batch(&fetch_text::<Postgres>(connection, &sql).await?, cursor)
}

/// Citus cannot lock rows across shards. The expiry is checked twice instead, in case another purge deleted a row and
/// its key was claimed again.
pub(super) async fn delete_batch_on_citus(
    connection: &mut PgConnection,
    cursor: &mut PurgeCursor,
) -> sqlx::Result<u64> {
    let is_expired = is_expired(cursor);
    let batch = format!("FROM processed_messages WHERE {is_expired} ORDER BY expires_at LIMIT {}", cursor.limit);

    let find_end = format!("SELECT {LAST_EXPIRY} FROM (SELECT expires_at {batch}) AS batch");
    let last_expiry = fetch_text::<Postgres>(connection, &find_end).await?.concat().concat();
    let delete = format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED;
        DELETE FROM processed_messages
        WHERE {is_expired} AND (key, consumer, sender) IN (SELECT key, consumer, sender {batch});
        COMMIT"
    );
    let deleted = connection.execute(AssertSqlSafe(delete)).await?.rows_affected();
    cursor.advance(&last_expiry);
    Ok(deleted)
}

/// Returns the condition for the expired claims that the purge has not passed yet.
fn is_expired(cursor: &PurgeCursor) -> String {
    let start = cursor.start.as_deref().unwrap_or("-infinity");
    format!("expires_at >= '{start}' AND expires_at < statement_timestamp()")
}
