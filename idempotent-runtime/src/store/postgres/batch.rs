//! Shared transactions on PostgreSQL.

use std::time::Duration;

use sqlx::{AssertSqlSafe, FromRow, PgConnection, Postgres};

use super::nested;
use crate::store::batch::{BatchStore, Boundaries, CONTENTION_THRESHOLD, Checking, Reason};
use crate::store::errors::ErrorCodes as _;

/// The array reads `lock_timeout`, sets it and takes the lock. The outer call then restores the setting.
const LOCK: &str = "
    SELECT set_config('lock_timeout', (ARRAY[
        current_setting('lock_timeout'),
        set_config('lock_timeout', $1, true),
        pg_advisory_xact_lock(hashtext(concat(current_schema(), '.processed_messages')), hashtext($2))::text
    ])[1], true)";

/// These run deferred checks and triggers as a commit would, so that the next message can neither repair a violation nor
/// miss a trigger's writes. They end with the mode that every deferrable constraint starts in.
const CHECK_IMMEDIATE: &str = "SET CONSTRAINTS ALL IMMEDIATE";
const CHECK_DEFERRED: &str = "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED";

/// Only a list of names could restore both modes. Names are not unique, and each one takes time for every message.
const MIXED_CONSTRAINTS: Reason = Reason {
    cause: "the database has deferrable constraints that are INITIALLY DEFERRED and others that are INITIALLY IMMEDIATE",
    remedy: "give them all the same initial mode, or use `each`",
};

const UNKNOWN_SAVEPOINTS: Reason = Reason {
    cause: "this version of sqlx gives its savepoints names that the library does not know",
    remedy: "upgrade idempotent-runtime, or go back to the previous version of sqlx",
};

impl BatchStore for Postgres {
    const SPARE_LEVELS: usize = nested::SPARE_LEVELS;
    const COUNT_SAVEPOINTS: Option<&str> = Some(nested::COUNT_SAVEPOINTS);

    async fn lock(connection: &mut PgConnection, consumer: &str, wait: Duration) -> sqlx::Result<bool> {
        match sqlx::query(LOCK).bind(wait.as_millis().to_string()).bind(consumer).execute(connection).await {
            Err(sqlx::Error::Database(_)) => Ok(false),
            reply => reply.map(|_| true),
        }
    }

    async fn share(connection: &mut PgConnection, checking: Checking) -> sqlx::Result<Result<Boundaries, Reason>> {
        // The query limits lock waits. It selects the statement that lifts the limit, which must not apply to the commit.
        let sql = format!(
            "{};
            SELECT count(*) FILTER (WHERE condeferred) > 0, count(*) FILTER (WHERE NOT condeferred) > 0,
                format('SET LOCAL lock_timeout = %L', current_setting('lock_timeout')),
                set_config('lock_timeout', '{}', true)
            FROM pg_constraint WHERE condeferrable",
            nested::BEGIN_GROUP,
            CONTENTION_THRESHOLD.as_millis()
        );
        let row = match sqlx::raw_sql(AssertSqlSafe(sql)).fetch_one(connection).await {
            Err(error) if Self::is_sentinel_missing(&error) => return Ok(Err(UNKNOWN_SAVEPOINTS)),
            row => row?,
        };
        let (has_deferred, has_immediate, lift_limit): (bool, bool, String) = FromRow::from_row(&row)?;

        let after_each = match (has_deferred, has_immediate) {
            (true, true) => return Ok(Err(MIXED_CONSTRAINTS)),
            (true, false) => Some(format!("{}; {CHECK_DEFERRED}", nested::CHECK_MESSAGE)),
            (false, true) => Some(format!("{}; {CHECK_IMMEDIATE}", nested::CHECK_MESSAGE)),
            (false, false) => (checking == Checking::AfterEach).then(|| nested::CHECK_MESSAGE.to_owned()),
        };
        let after_all = match checking {
            Checking::AfterAll => format!("{}; {lift_limit}", nested::CHECK_GROUP),
            Checking::AfterEach => lift_limit,
        };
        Ok(Ok(Boundaries { after_each, after_all }))
    }
}
