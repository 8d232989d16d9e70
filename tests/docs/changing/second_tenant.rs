//! Adding a second tenant keeps the first one's responses and fingerprints, which the model does not have.

use std::assert_matches;

use idempotent_runtime::{Claim, Database, Error, Outcome, Template, Ties, migrate, testing};
use sqlx::{Executor, Pool};

use super::overlapping::{assert_runs_once, assert_skipped};
use super::{Recipes, claim, execute, run};
use crate::harness::fixture::Fixture;

/// Returns the claim for a version of order 7, without a sender.
fn event(version: i64) -> Claim {
    claim("shop.fulfil", format!("evt_{version}")).sequence(7, version).ties(Ties::Skip).fingerprint("content")
}

async fn check_steps<DB: Database>(database: servers::Database)
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let pool = Pool::<DB>::connect(database.url()).await.unwrap();
    migrate(&pool).await.unwrap();
    for version in [1, 3] {
        assert_runs_once(&pool, event(version).allow_replay_without_sender(), 100 + version).await;
    }
    run(&pool, claim("other", "evt_1").sequence(7, 1).ties(Ties::Skip)).await.unwrap();

    let replace_sender = Recipes::read().replace_sender;
    execute(&pool, &replace_sender).await;

    for version in [1, 2, 3] {
        assert_runs_once(&pool, event(version).sender("globex"), 200 + version).await;
    }

    // Version 2 has no claim, so only the position stops it.
    for (version, expected) in [(2, Outcome::Stale), (1, Outcome::Replayed(101)), (3, Outcome::Replayed(103))] {
        assert_skipped(&pool, event(version).sender("acme"), expected).await;
    }
    assert_runs_once(&pool, event(4).sender("acme"), 104).await;

    let error = run(&pool, event(3).sender("acme").fingerprint("other content")).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");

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

#[tokio::test]
async fn adding_the_tenant_to_each_accounts_sender_repeats_messages_despite_the_steps() {
    let db = Fixture::new().await;
    assert_runs_once(&db.app, event(1).sender(42), 101).await;

    let stored = testing::stored(&db.app).await.unwrap();
    db.execute(&Recipes::read().replace_sender).await;
    assert_eq!(testing::stored(&db.app).await.unwrap(), stored);

    let sender = Template::new("{tenant}:{account}", &[&"acme", &42]).unwrap();
    assert_runs_once(&db.app, event(1).sender(sender), 201).await;
}

#[tokio::test]
async fn accounts_that_keep_their_senders_need_no_steps() {
    let db = Fixture::new().await;
    for account in [42, 43] {
        assert_runs_once(&db.app, event(2).sender(account), 100 + account).await;
    }

    // The new version passes text, which has the same stored form as the number.
    for account in [42, 43] {
        let acme = |version| event(version).sender(account.to_string());
        let globex = |version| event(version).sender(format!("globex:{account}"));
        for version in [1, 2, 3] {
            assert_runs_once(&db.app, globex(version), 200 + account).await;
        }
        assert_skipped(&db.app, acme(1), Outcome::Stale).await;
        assert_skipped(&db.app, acme(2), Outcome::Replayed(100 + account)).await;
        assert_runs_once(&db.app, acme(3), 300 + account).await;
    }
}
