//! Shared transactions on PostgreSQL.

use std::time::Duration;

use sqlx::{Executor as _, PgConnection, Postgres};

use super::nested;
use crate::store::batch::{BatchStore, Boundaries, CONTENTION_THRESHOLD, Checking};

/// The array reads `lock_timeout`, sets it and takes the lock. The outer call then restores the setting.
const LOCK: &str = "
    SELECT set_config('lock_timeout', (ARRAY[
        current_setting('lock_timeout'),
        set_config('lock_timeout', $1, true),
        pg_advisory_xact_lock(hashtext(concat(current_schema(), '.processed_messages')), hashtext($2))::text
    ])[1], true)";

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
    async fn lock(connection: &mut PgConnection, consumer: &str, wait: Duration) -> sqlx::Result<bool> {
        sqlx::query(LOCK).bind(wait.as_millis().to_string()).bind(consumer).execute(connection).await.map(|_| true)
    }

    async fn share(connection: &mut PgConnection, checking: Checking) -> sqlx::Result<Option<Boundaries>> {
        let query = sqlx::query_as(PREPARE).bind(CONTENTION_THRESHOLD.as_millis().to_string());
        let (can_defer, immediate, lift_limit): (bool, Option<String>, String) =
            query.fetch_one(&mut *connection).await?;
        connection.execute(nested::BEGIN_GROUP).await?;

        let after_each = if can_defer {
            Some(check_constraints(immediate))
        } else {
            (checking == Checking::AfterEach).then(|| nested::CHECK_MESSAGE.to_owned())
        };
        let mut after_all = format!("{lift_limit}; {}", nested::EMPTY_SPARE_LEVELS);
        if after_each.is_none() {
            after_all = format!("{}; {after_all}", nested::CHECK_GROUP);
        }
        Ok(Some(Boundaries { after_each, after_all, spare_levels: nested::SPARE_LEVELS }))
    }
}

/// Runs deferred checks and triggers as a commit would, so that the next message can neither repair a violation nor miss
/// a trigger's writes. It then gives each constraint its initial mode again.
fn check_constraints(initially_immediate: Option<String>) -> String {
    let check = format!("{}; SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED", nested::CHECK_MESSAGE);
    match initially_immediate {
        Some(names) => format!("{check}; SET CONSTRAINTS {names} IMMEDIATE"),
        None => check,
    }
}
