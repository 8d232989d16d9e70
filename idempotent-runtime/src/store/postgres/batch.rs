//! Shared transactions on PostgreSQL.

use sqlx::{PgConnection, Postgres};

use crate::store::batch::{BatchLock, BatchStore, Boundaries, CONTENTION_THRESHOLD};
use crate::store::interface::Store as _;

const LOCK: &str = "
    SELECT set_config('lock_timeout', $1, true),
        pg_advisory_xact_lock(hashtext(concat(current_schema(), '.processed_messages')), hashtext($2))";

/// Limits lock waits. Selects whether any constraint is deferrable, and the names of those that start as immediate.
const PREPARE: &str = "
    SELECT count(*) > 0,
        string_agg(format('%s.%I', connamespace::regnamespace, conname), ', ')
            FILTER (WHERE NOT condeferred AND has_schema_privilege(connamespace, 'USAGE')),
        set_config('lock_timeout', $1, true)
    FROM pg_constraint WHERE condeferrable";

impl BatchStore for Postgres {
    async fn share(connection: &mut PgConnection, lock: Option<BatchLock>) -> sqlx::Result<Option<Boundaries>> {
        if let Some(BatchLock { consumer, wait }) = lock {
            sqlx::query(LOCK).bind(wait.as_millis().to_string()).bind(consumer).execute(&mut *connection).await?;
        }
        let query = sqlx::query_as(PREPARE).bind(CONTENTION_THRESHOLD.as_millis().to_string());
        let (can_defer, immediate): (bool, Option<String>) = query.fetch_one(connection).await?;
        Ok(Some(Boundaries {
            after_each: can_defer.then(|| check_constraints(immediate)),
            after_all: None,
            needs_spare_level: true,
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
