//! PostgreSQL's statements for claims and positions.

use super::lock_wait::{Bounded, bounded};

/// The fastest way to insert one claim, with the parameters of [`INSERT_CLAIM`]. It has two limits:
///
/// - It restores `lock_timeout` only if it inserts the row, so after a duplicate the transaction must be rolled back.
/// - On Citus, where its wait would be unbounded, it fails on purpose by setting an invalid timeout.
pub(super) const INSERT_FIRST_CLAIM: &str = "
    INSERT INTO processed_messages (consumer, sender, key, token, fingerprint, expires_at)
    SELECT $2, $3, $4, $5, $6,
        greatest(clock_timestamp(), timestamptz 'epoch' + $7 * interval '1 microsecond') + $8 * interval '1 microsecond'
    WHERE set_config('idempotent.lock_timeout', current_setting('lock_timeout'), true)
        || set_config('lock_timeout', coalesce('detected Citus ' || current_setting('citus.version', true), $1), true)
        <> ''
    ON CONFLICT (consumer, sender, key) DO NOTHING
    RETURNING current_setting('role') AS role, current_setting('search_path') AS search_path,
        set_config('lock_timeout', current_setting('idempotent.lock_timeout'), true)";

/// Cheaper than [`INSERT_CLAIMS`] with arrays of one element. `greatest` ignores a NULL `occurred_at`.
pub(super) const INSERT_CLAIM: Bounded = bounded! {
    into: "processed_messages (consumer, sender, key, token, fingerprint, expires_at)",
    select: "$2, $3, $4, $5, $6,
        greatest(clock_timestamp(), timestamptz 'epoch' + $7 * interval '1 microsecond') + $8 * interval '1 microsecond'",
    on_conflict: "(consumer, sender, key) DO NOTHING",
    returning: "token",
    result: "array_agg(token) AS tokens, current_setting('role') AS role, current_setting('search_path') AS search_path",
};

pub(super) const INSERT_CLAIMS: Bounded = bounded! {
    into: "processed_messages (consumer, sender, key, token, fingerprint, expires_at)",
    select: "consumer, sender, key, token, fingerprint,
        greatest(clock_timestamp(), timestamptz 'epoch' + occurred_at * interval '1 microsecond')
            + retention * interval '1 microsecond'",
    from: "unnest($2::text[], $3::text[], $4::text[], $5::bigint[], $6::bytea[], $7::bigint[], $8::bigint[])
        AS message (consumer, sender, key, token, fingerprint, occurred_at, retention)",
    on_conflict: "(consumer, sender, key) DO NOTHING",
    returning: "token",
    result: "array_agg(token) AS tokens, current_setting('role') AS role, current_setting('search_path') AS search_path",
};

pub(super) const FETCH_CLAIM: &str = "
    SELECT consumer, sender, key, token, fingerprint, value FROM processed_messages
    WHERE consumer = $1 AND sender = $2 AND key = $3";

pub(super) const FETCH_CLAIMS: &str = "
    SELECT consumer, sender, key, token, fingerprint, value FROM processed_messages
    WHERE (consumer, sender, key) IN (SELECT * FROM unnest($1::text[], $2::text[], $3::text[]))";

pub(super) const DELETE_CLAIMS: &str = "
    DELETE FROM processed_messages
    WHERE (consumer, sender, key) IN (SELECT * FROM unnest($1::text[], $2::text[], $3::text[]))";

/// `$7` is `FORMAT_1_TOKEN`, `$8` its divisor, and `$9` says whether ties run.
pub(super) const ADVANCE_POSITION: Bounded = bounded! {
    into: "processed_messages_positions AS last (consumer, sender, entity, number, token)",
    select: "$2, $3, $4, $5, $6",
    on_conflict: "(consumer, sender, entity) DO UPDATE
        SET number = excluded.number, token = excluded.token, updated_at = excluded.updated_at
        WHERE last.number / CASE WHEN last.token = $7 THEN $8 ELSE 1 END < excluded.number
            OR (last.number / CASE WHEN last.token = $7 THEN $8 ELSE 1 END = excluded.number AND $9)",
    returning: "token",
    result: "count(*) > 0 AS advanced",
};

/// The update changes nothing. It makes `RETURNING` include the existing rows, at their latest version. The result has
/// an array for each column, because Citus cannot return an array of records.
pub(super) const LOCK_POSITIONS: Bounded = bounded! {
    into: "processed_messages_positions AS last (consumer, sender, entity, number, token)",
    select: "consumer, sender, entity, number, token",
    from: "unnest($2::text[], $3::text[], $4::text[], $5::bigint[], $6::bigint[])
        AS message (consumer, sender, entity, number, token)",
    on_conflict: "(consumer, sender, entity) DO UPDATE SET number = last.number",
    returning: "consumer, sender, entity, number, token",
    result: "array_agg(consumer) AS consumers, array_agg(sender) AS senders, array_agg(entity) AS entities,
        array_agg(number) AS numbers, array_agg(token) AS tokens",
};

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
