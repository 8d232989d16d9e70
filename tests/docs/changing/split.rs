//! A split keeps the responses and fingerprints, which the model does not have.
//!
//! The old handler keeps the events of orders, and those of refunds move to a new one.

use std::assert_matches;

use idempotent_runtime::{Claim, Database, Error, Outcome, Ties, migrate};
use sqlx::{Executor, Pool};

use super::overlapping::{assert_runs_once, assert_skipped};
use super::{claim, execute, run};
use crate::harness::fixture::{Fixture, recipe};

// The names in the runbook's SQL.
const OLD: &str = "billing.grant_credit";
const NEW: &str = "billing.credit";

fn event(consumer: &'static str, entity: &str, version: i64) -> Claim {
    claim(consumer, (entity, version))
        .sender("stripe")
        .sequence(entity, version)
        .ties(Ties::Skip)
        .fingerprint("content")
}

async fn copy_rows<DB: Database>(pool: &Pool<DB>)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let inserts = match DB::NAME {
        "MySQL" => recipe("runbook", "A handler was renamed", 1),
        _ => recipe("runbook", "A handler was renamed", 0),
    };
    execute(pool, &inserts).await;
}

async fn check_steps<DB: Database>(database: servers::Database)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let pool = Pool::<DB>::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    for version in [1, 3] {
        assert_runs_once(&pool, event(OLD, "order-7", version), 100 + version).await;
        assert_runs_once(&pool, event(OLD, "refund-7", version), 200 + version).await;
    }

    copy_rows(&pool).await;

    for (consumer, entity, response) in [(OLD, "order-7", 100), (NEW, "refund-7", 200)] {
        // Version 2 has no claim, so only the position stops it.
        assert_skipped(&pool, event(consumer, entity, 2), Outcome::Stale).await;
        for version in [1, 3] {
            assert_skipped(&pool, event(consumer, entity, version), Outcome::Replayed(response + version)).await;
        }
        assert_runs_once(&pool, event(consumer, entity, 4), response + 4).await;

        let error = run(&pool, event(consumer, entity, 3).fingerprint("other content")).await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
    }
    assert_runs_once(&pool, event(NEW, "refund-8", 1), 301).await;
}

#[tokio::test]
async fn each_message_runs_once_on_postgres() {
    check_steps::<sqlx::Postgres>(servers::Database::postgres().await).await;
}

#[tokio::test]
async fn each_message_runs_once_on_mariadb() {
    check_steps::<sqlx::MySql>(servers::Database::mariadb().await).await;
}

#[tokio::test]
async fn each_message_runs_once_on_sqlite() {
    check_steps::<sqlx::Sqlite>(servers::Database::sqlite().await).await;
}

/// Why a merge needs a rebuild. Both handlers get the message, and only the first has succeeded when the second takes over its work.
#[tokio::test]
async fn in_a_merge_the_copy_skips_work_that_never_ran() {
    let db = Fixture::new().await;
    assert_runs_once(&db.app, event(OLD, "order-7", 1), 101).await;

    copy_rows(&db.app).await;
    assert_skipped(&db.app, event(NEW, "order-7", 1), Outcome::Replayed(101)).await;
}
