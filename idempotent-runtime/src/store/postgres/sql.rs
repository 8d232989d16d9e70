//! PostgreSQL's statements for claims and positions.

use super::lock_wait::bounded;

/// Cheaper than [`INSERT_CLAIMS`] with arrays of one element. `greatest` ignores a NULL `occurred_at`.
pub(super) const INSERT_CLAIM: &str = bounded!(
    "INSERT INTO processed_messages (consumer, sender, key, token, fingerprint, expires_at)
    SELECT $3, $4, $5, $6, $7,
        greatest(clock_timestamp(), timestamptz 'epoch' + $8 * interval '1 microsecond') + $9 * interval '1 microsecond'
    FROM settings WHERE is_bounded
    ON CONFLICT (consumer, sender, key) DO NOTHING
    RETURNING token",
    "array_agg(token) AS tokens, current_setting('role') AS role, current_setting('search_path') AS search_path"
);

pub(super) const INSERT_CLAIMS: &str = bounded!(
    "INSERT INTO processed_messages (consumer, sender, key, token, fingerprint, expires_at)
    SELECT consumer, sender, key, token, fingerprint,
        greatest(clock_timestamp(), timestamptz 'epoch' + occurred_at * interval '1 microsecond')
            + retention * interval '1 microsecond'
    FROM settings, unnest($3::text[], $4::text[], $5::text[], $6::bigint[], $7::bytea[], $8::bigint[], $9::bigint[])
        AS message (consumer, sender, key, token, fingerprint, occurred_at, retention)
    WHERE is_bounded
    ON CONFLICT (consumer, sender, key) DO NOTHING
    RETURNING token",
    "array_agg(token) AS tokens, current_setting('role') AS role, current_setting('search_path') AS search_path"
);

pub(super) const FETCH_CLAIM: &str = "
    SELECT consumer, sender, key, token, fingerprint, value FROM processed_messages
    WHERE consumer = $1 AND sender = $2 AND key = $3";

pub(super) const FETCH_CLAIMS: &str = "
    SELECT consumer, sender, key, token, fingerprint, value FROM processed_messages
    WHERE (consumer, sender, key) IN (SELECT * FROM unnest($1::text[], $2::text[], $3::text[]))";

pub(super) const DELETE_CLAIMS: &str = "
    DELETE FROM processed_messages
    WHERE (consumer, sender, key) IN (SELECT * FROM unnest($1::text[], $2::text[], $3::text[]))";

/// `$8` is `FORMAT_1_TOKEN`, `$9` its divisor, and `$10` says whether ties run.
pub(super) const ADVANCE_POSITION: &str = bounded!(
    "INSERT INTO processed_messages_positions AS last (consumer, sender, entity, number, token)
    SELECT $3, $4, $5, $6, $7
    FROM settings WHERE is_bounded
    ON CONFLICT (consumer, sender, entity) DO UPDATE
    SET number = excluded.number, token = excluded.token, updated_at = excluded.updated_at
    WHERE last.number / CASE WHEN last.token = $8 THEN $9 ELSE 1 END < excluded.number
        OR last.number / CASE WHEN last.token = $8 THEN $9 ELSE 1 END = excluded.number AND $10
    RETURNING token",
    "count(*) > 0 AS advanced"
);

/// The update changes nothing. It makes `RETURNING` include the existing rows, at their latest version.
pub(super) const LOCK_POSITIONS: &str = bounded!(
    "INSERT INTO processed_messages_positions AS last (consumer, sender, entity, number, token)
    SELECT consumer, sender, entity, number, token
    FROM settings, unnest($3::text[], $4::text[], $5::text[], $6::bigint[], $7::bigint[])
        AS message (consumer, sender, entity, number, token)
    WHERE is_bounded
    ON CONFLICT (consumer, sender, entity) DO UPDATE SET number = last.number
    RETURNING consumer, sender, entity, number, token",
    "array_agg((consumer, sender, entity, number, token)) AS positions"
);

/// An upsert, because it always uses the primary key. The plan of a join would depend on the table's statistics.
pub(super) const UPDATE_POSITIONS: &str = "
    INSERT INTO processed_messages_positions (consumer, sender, entity, number, token)
    SELECT * FROM unnest($1::text[], $2::text[], $3::text[], $4::bigint[], $5::bigint[])
    ON CONFLICT (consumer, sender, entity) DO UPDATE
    SET number = excluded.number, token = excluded.token, updated_at = excluded.updated_at";

pub(super) const FETCH_POSITION: &str = "
    SELECT consumer, sender, entity, number, token FROM processed_messages_positions
    WHERE consumer = $1 AND sender = $2 AND entity = $3";

pub(super) const DELETE_POSITIONS: &str = "
    DELETE FROM processed_messages_positions
    WHERE (consumer, sender, entity) IN (SELECT * FROM unnest($1::text[], $2::text[], $3::text[]))";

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

/// Citus cannot lock rows across shards. The expiry is checked twice instead, in case another purge deleted a row and
/// its key was claimed again.
pub(super) const PURGE_CITUS: &str = "
    BEGIN ISOLATION LEVEL READ COMMITTED;
    DELETE FROM processed_messages
    WHERE expires_at < statement_timestamp() AND (key, consumer, sender) IN (
        SELECT key, consumer, sender FROM processed_messages
        WHERE expires_at < statement_timestamp()
        ORDER BY expires_at LIMIT 500
    );
    COMMIT";
