//! PostgreSQL's statements for claims and positions.
//!
//! Those that begin with `WITH written` can wait for another delivery, and run through `lock_wait::fetch_bounded`.

use crate::store::rows::Table;
use crate::store::upsert::OnConflict;

/// Inserts a delivery's only claim, and waits at most `$1` for it. `greatest` ignores a NULL `occurred_at`.
///
/// It needs no CTE, which would slow every delivery, because it restores `lock_timeout` only if it inserts the row. After
/// a duplicate, the rollback does that.
pub(super) const INSERT_CLAIM: &str = "
    INSERT INTO processed_messages (consumer, sender, key, token, fingerprint, expires_at)
    SELECT $2, $3, $4, $5, $6,
        greatest(clock_timestamp(), timestamptz 'epoch' + $7 * interval '1 microsecond') + $8 * interval '1 microsecond'
    WHERE set_config('idempotent.lock_timeout', current_setting('lock_timeout'), true)
        || set_config('lock_timeout', $1, true) IS NOT NULL
    ON CONFLICT (consumer, sender, key) DO NOTHING
    RETURNING ARRAY[token], current_setting('role'), current_setting('search_path'),
        set_config('lock_timeout', current_setting('idempotent.lock_timeout'), true)";

pub(super) const INSERT_CLAIMS: &str = "
    WITH written AS (
        INSERT INTO processed_messages (consumer, sender, key, token, fingerprint, expires_at)
        SELECT consumer, sender, key, token, fingerprint,
            greatest(clock_timestamp(), timestamptz 'epoch' + occurred_at * interval '1 microsecond')
                + retention * interval '1 microsecond'
        FROM unnest($2::text[], $3::text[], $4::text[], $5::bigint[], $6::bytea[], $7::bigint[], $8::bigint[])
            AS message (consumer, sender, key, token, fingerprint, occurred_at, retention)
        ON CONFLICT (consumer, sender, key) DO NOTHING
        RETURNING token
    )
    SELECT coalesce(array_agg(token), '{}'), current_setting('role'), current_setting('search_path') FROM written";

pub(super) const FETCH_CLAIM: &str = "
    SELECT consumer, sender, key, token, fingerprint, value FROM processed_messages
    WHERE consumer = $1 AND sender = $2 AND key = $3";

pub(super) const FETCH_CLAIMS: &str = "
    SELECT consumer, sender, key, token, fingerprint, value FROM processed_messages
    WHERE (consumer, sender, key) IN (SELECT * FROM unnest($1::text[], $2::text[], $3::text[]))";

pub(super) const FETCH_POSITION: &str = "
    SELECT consumer, sender, entity, number, token FROM processed_messages_positions
    WHERE consumer = $1 AND sender = $2 AND entity = $3";

/// Uses `READ COMMITTED` whatever the default is, so that concurrent purges do not conflict. Deleting by `ctid` saves an
/// index lookup for each row, and `tableoid` tells partitions apart.
pub(super) const PURGE: &str = "
    BEGIN ISOLATION LEVEL READ COMMITTED;
    WITH expired AS MATERIALIZED (
        SELECT tableoid AS table_id, ctid AS row_id FROM processed_messages
        WHERE expires_at < statement_timestamp()
        ORDER BY expires_at LIMIT 500
        FOR UPDATE SKIP LOCKED
    )
    DELETE FROM processed_messages
    WHERE ctid = ANY (ARRAY(SELECT row_id FROM expired)) AND (tableoid, ctid) IN (SELECT table_id, row_id FROM expired);
    COMMIT";

pub(super) fn delete(Table { name, name_column }: Table) -> String {
    format!(
        "DELETE FROM {name}
        WHERE (consumer, sender, {name_column}) IN (SELECT * FROM unnest($1::text[], $2::text[], $3::text[]))"
    )
}

pub(super) fn upsert_positions(on_conflict: OnConflict) -> String {
    format!(
        "WITH written AS (
            INSERT INTO processed_messages_positions AS last (consumer, sender, entity, number, token)
            SELECT * FROM unnest($2::text[], $3::text[], $4::text[], $5::bigint[], $6::bigint[])
            {}
            RETURNING consumer, sender, entity, number, token
        )
        SELECT * FROM written",
        on_conflict.clause()
    )
}
