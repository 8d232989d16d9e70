//! The steps for adding a second tenant.

use futures_util::future::try_join_all;
use idempotent_runtime::{Claim, Database, Error, Outcome, migrate, replay, testing};
use sqlx::{Executor, Pool};

use super::{COPIES, Recipes, claim, execute, run};

/// Returns the claim for a version of order 7, without a sender.
fn event(version: i64) -> Claim {
    claim("shop.fulfil", format!("evt_{version}")).sequence(7, version).fingerprint("content")
}

/// Delivers overlapping copies to a body that returns `response`.
async fn send<DB: Database>(pool: &Pool<DB>, claim: Claim, response: i64) -> sqlx::Result<Vec<Outcome<i64>>> {
    try_join_all((0..COPIES).map(|_| replay(pool, &claim, async |_| Ok(response)))).await
}

async fn assert_runs_once<DB: Database>(pool: &Pool<DB>, claim: Claim, response: i64) {
    let mut outcomes = send(pool, claim, response).await.unwrap();
    outcomes.retain(|outcome| *outcome != Outcome::Replayed(response));
    assert_eq!(outcomes, [Outcome::Processed(response)]);
}

async fn check_steps<DB: Database>(database: servers::Database)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let pool = Pool::<DB>::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    for version in [1, 3] {
        assert_runs_once(&pool, event(version), 100 + version).await;
    }
    run(&pool, claim("other", "evt_1").sequence(7, 1)).await.unwrap();

    let replace_sender = Recipes::read().replace_sender;
    execute(&pool, &replace_sender).await;

    for version in [1, 2, 3] {
        assert_runs_once(&pool, event(version).sender("globex"), 200 + version).await;
    }

    // Version 2 has no claim, so only the position stops it.
    for (version, expected) in [(2, Outcome::Stale), (1, Outcome::Replayed(101)), (3, Outcome::Replayed(103))] {
        assert_eq!(send(&pool, event(version).sender("acme"), 0).await.unwrap(), vec![expected; COPIES]);
    }
    assert_runs_once(&pool, event(4).sender("acme"), 104).await;

    let error = run(&pool, event(3).sender("acme").fingerprint("other content")).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. })), "{error}");

    let stored = testing::stored(&pool).await.unwrap();
    assert!(stored.contains("claim consumer=other key=evt_1\n"), "{stored}");
    assert!(stored.contains("position consumer=other entity=7 number=1\n"), "{stored}");

    execute(&pool, &replace_sender).await;
    assert_eq!(testing::stored(&pool).await.unwrap(), stored, "running the statements again changed a row");
}

#[tokio::test]
async fn each_tenants_messages_run_once_on_postgres() {
    check_steps::<sqlx::Postgres>(servers::Database::postgres().await).await;
}

#[tokio::test]
async fn each_tenants_messages_run_once_on_mariadb() {
    check_steps::<sqlx::MySql>(servers::Database::mariadb().await).await;
}

#[tokio::test]
async fn each_tenants_messages_run_once_on_sqlite() {
    check_steps::<sqlx::Sqlite>(servers::Database::sqlite().await).await;
}
