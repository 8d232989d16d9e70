//! PostgreSQL's statements for claims and positions.
//!
//! An `INSERT` can wait for another delivery. The statements that begin with `WITH written` limit that wait to `$1` in three
//! steps, which as separate statements would cost two more round trips:
//!
//! 1. `set_config` sets `lock_timeout`.
//! 2. `ARRAY(SELECT token FROM written)` runs the `INSERT` to its end. PostgreSQL does not start it until then.
//! 3. `set_config` restores the previous value, so that the limit does not apply to the handler.

use crate::store::rows::Table;

/// Inserts the only claim of a delivery, and waits at most `$1` for it. `greatest` ignores a NULL `occurred_at`.
///
/// The CTE and the arrays of [`INSERT_CLAIMS`] would slow every single delivery. This needs no CTE, because it restores
/// `lock_timeout` only if it inserts the row. After a duplicate, the rollback does that.
pub(super) const INSERT_LONE_CLAIM: &str = "
    INSERT INTO processed_messages (consumer, sender, key, token, fingerprint, expires_at)
    SELECT $2, $3, $4, $5, $6,
        greatest(clock_timestamp(), timestamptz 'epoch' + $7 * interval '1 microsecond') + $8 * interval '1 microsecond'
    WHERE set_config('idempotent.lock_timeout', current_setting('lock_timeout'), true)
        || set_config('lock_timeout', $1, true) IS NOT NULL
    ON CONFLICT (consumer, sender, key) DO NOTHING
    RETURNING current_setting('role') AS role, current_setting('search_path') AS search_path, clock_timestamp() AS now,
        set_config('lock_timeout', current_setting('idempotent.lock_timeout'), true)";

/// Inserts the claims that do not exist.
pub(super) const INSERT_CLAIMS: &str = "
    WITH written AS (
        INSERT INTO processed_messages (consumer, sender, key, token, fingerprint, expires_at)
        SELECT unnest($2), unnest($3), unnest($4), unnest($5), unnest($6),
            greatest(clock_timestamp(), timestamptz 'epoch' + unnest($7) * interval '1 microsecond')
                + unnest($8) * interval '1 microsecond'
        ON CONFLICT (consumer, sender, key) DO NOTHING
        RETURNING token
    )
    SELECT set_config('lock_timeout', $1, true),
        ARRAY(SELECT token FROM written) AS tokens,
        set_config('lock_timeout', previous, true),
        current_setting('role') AS role,
        current_setting('search_path') AS search_path,
        clock_timestamp() AS now
    FROM current_setting('lock_timeout') AS previous";

pub(super) const FETCH_CLAIM: &str = "
    SELECT consumer, sender, key, token, fingerprint, value FROM processed_messages
    WHERE consumer = $1 AND sender = $2 AND key = $3";

pub(super) const FETCH_CLAIMS: &str = "
    SELECT consumer, sender, key, token, fingerprint, value FROM processed_messages
    WHERE (consumer, sender, key) IN (SELECT * FROM unnest($1::text[], $2::text[], $3::text[]))";

pub(super) const FETCH_POSITION: &str = "
    SELECT consumer, sender, entity, number, token FROM processed_messages_positions
    WHERE consumer = $1 AND sender = $2 AND entity = $3";

pub(super) fn delete(Table { name, name_column }: Table) -> String {
    format!(
        "DELETE FROM {name}
        WHERE (consumer, sender, {name_column}) IN (SELECT * FROM unnest($1::text[], $2::text[], $3::text[]))"
    )
}

/// The three steps are in a condition that is always true, and that PostgreSQL evaluates once, before it reads any row.
pub(super) fn upsert_positions(on_conflict: &str) -> String {
    format!(
        "WITH written AS (
            INSERT INTO processed_messages_positions AS last (consumer, sender, entity, number, token)
            SELECT unnest($2), unnest($3), unnest($4), unnest($5), unnest($6)
            {on_conflict}
            RETURNING consumer, sender, entity, number, token
        )
        SELECT * FROM written
        WHERE (
            SELECT concat(
                set_config('lock_timeout', $1, true),
                ARRAY(SELECT token FROM written),
                set_config('lock_timeout', previous, true)
            )
            FROM current_setting('lock_timeout') AS previous
        ) IS NOT NULL"
    )
}
