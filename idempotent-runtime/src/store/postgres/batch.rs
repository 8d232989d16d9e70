//! Shared transactions on PostgreSQL.

use sqlx::{PgConnection, Postgres};

use crate::store::batch::{BatchLock, BatchStore, Boundaries, CONTENTION_THRESHOLD};
use crate::store::interface::Store as _;

/// The array reads `lock_timeout`, sets it and takes the lock. The outer call then restores the setting.
const LOCK: &str = "
    SELECT set_config('lock_timeout', (ARRAY[
        current_setting('lock_timeout'),
        set_config('lock_timeout', $1, true),
        pg_advisory_xact_lock(hashtext(concat(current_schema(), '.processed_messages')), hashtext($2))::text
    ])[1], true)";

/// One for a `begin()` that fails in an aborted transaction, and one for the next, which gets the error of its rollback.
const SPARE_LEVELS: usize = 2;

/// Limits lock waits. Selects whether any constraint is deferrable, the names of those that start as immediate, and
/// the statement that lifts the limit, which must not apply to the commit.
const PREPARE: &str = "
    SELECT count(*) > 0,
        string_agg(format('%s.%I', connamespace::regnamespace, conname), ', ')
            FILTER (WHERE NOT condeferred AND has_schema_privilege(connamespace, 'USAGE')),
        format('SET LOCAL lock_timeout = %L', current_setting('lock_timeout')),
        set_config('lock_timeout', $1, true)
    FROM pg_constraint WHERE condeferrable";

impl BatchStore for Postgres {
    async fn lock(connection: &mut PgConnection, BatchLock { consumer, wait }: BatchLock) -> sqlx::Result<bool> {
        sqlx::query(LOCK).bind(wait.as_millis().to_string()).bind(consumer).execute(connection).await.map(|_| true)
    }

    async fn share(connection: &mut PgConnection) -> sqlx::Result<Option<Boundaries>> {
        let query = sqlx::query_as(PREPARE).bind(CONTENTION_THRESHOLD.as_millis().to_string());
        let (can_defer, immediate, after_all): (bool, Option<String>, String) = query.fetch_one(connection).await?;
        Ok(Some(Boundaries {
            after_each: can_defer.then(|| check_constraints(immediate)),
            after_all,
            spare_levels: SPARE_LEVELS,
        }))
    }
}

/// Runs deferred checks and triggers as a commit would, so that the next message can neither repair a violation nor miss
/// a trigger's writes. It then gives each constraint its initial mode again.
fn check_constraints(initially_immediate: Option<String>) -> String {
    let check = format!("{}; SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED", Postgres::CHECK_SENTINEL);
    match initially_immediate {
        Some(names) => format!("{check}; SET CONSTRAINTS {names} IMMEDIATE"),
        None => check,
    }
}
