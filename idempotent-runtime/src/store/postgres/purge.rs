//! Deletes a batch of expired claims on PostgreSQL and Citus.
//!
//! Batches use `READ COMMITTED` whatever the default is, so that concurrent purges do not conflict.

use sqlx::{AssertSqlSafe, Executor as _, PgConnection, Postgres};

use crate::store::purge::{NORMAL_BATCH, PurgeCursor, read_batch};
use crate::store::request::{fetch_last_value, fetch_text};

/// JSON writes a timestamp with its offset, whatever the session's `DateStyle` is.
const LAST_EXPIRY: &str = "to_json(max(expires_at)) #>> '{}'";

/// Deleting by `ctid` saves an index lookup for each row, and `tableoid` tells partitions apart.
///
/// The settings rule out plans that would read far more than the batch. With outdated statistics, the planner would sort
/// all expired claims, or compare each row of the batch with every other. It would also scan small partitions in full.
/// If the index is missing, a scan and a sort are unavoidable, and their inflated cost must not start the JIT compiler.
pub(super) async fn delete_batch(connection: &mut PgConnection, cursor: &mut PurgeCursor) -> sqlx::Result<u64> {
    let (is_expired, limit) = (is_expired(cursor), cursor.limit);
    let sql = format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED;
        SET LOCAL enable_seqscan = off;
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
///
/// The planner's settings do not reach the workers. Finding the batch's last expiry first gives them a narrow range to
/// delete from, whichever plan they choose. Batches do not grow, because a plan may compare each of their rows with every
/// other.
pub(super) async fn delete_batch_on_citus(
    connection: &mut PgConnection,
    cursor: &mut PurgeCursor,
) -> sqlx::Result<u64> {
    let is_expired = is_expired(cursor);
    let find_end = format!(
        "SELECT {LAST_EXPIRY} FROM (
            SELECT expires_at FROM processed_messages WHERE {is_expired} ORDER BY expires_at LIMIT {NORMAL_BATCH}
        ) AS batch"
    );
    let last_expiry = fetch_last_value::<Postgres>(connection, &find_end).await?;
    if last_expiry.is_empty() {
        return Ok(0);
    }

    let is_in_batch = format!("{is_expired} AND expires_at <= '{last_expiry}'");
    let delete = format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED;
        DELETE FROM processed_messages
        WHERE {is_in_batch} AND (key, consumer, sender) IN (
            SELECT key, consumer, sender FROM processed_messages
            WHERE {is_in_batch} ORDER BY expires_at LIMIT {NORMAL_BATCH}
        );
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
