//! `migrate` creates or upgrades each table that needs it, and says when it cannot.

use std::pin::pin;

use idempotent_runtime::{Error, Outcome, deliver, is_transient, migrate, purge};
use servers::{FrozenClock, log};
use sqlx::{AssertSqlSafe, Executor as _};

use crate::suite::harness::stepping::step;
use crate::suite::harness::tables::{CLAIMS, DATABASE, POSITIONS, assert_refused, quoted};
use crate::suite::harness::{World, beginning_with, claim, record};

const CREATING: &str = "creating the tables";
const UPGRADING: &str = "upgrading the tables";

/// Asserts that `migrate` logs just these actions, and that both tables then work.
async fn assert_migrates(world: &World, actions: &[&str]) {
    log::start();
    migrate(&world.pool).await.unwrap();
    for action in [CREATING, UPGRADING] {
        assert_eq!(log::has_line(&["INFO", action]), actions.contains(&action), "{action}: {}", log::text());
    }
    let key = world.effects().await.to_string();
    let claim = claim(&key).fingerprint("content").sequence(&key, 1);
    for expected in [Outcome::Processed(()), Outcome::Duplicate] {
        assert_eq!(deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn each_table_is_created_or_upgraded_whatever_the_state_of_the_other() {
    for (table, other) in [(CLAIMS, POSITIONS), (POSITIONS, CLAIMS)] {
        let world = World::new().await;
        table.replace(&world, table.format_1, &table.key).await;
        assert_migrates(&world, &[UPGRADING]).await;

        table.replace(&world, table.format_1, &table.key).await;
        other.remove(&world).await;
        assert_migrates(&world, &[CREATING, UPGRADING]).await;

        world.run(&format!("ALTER TABLE {} ADD note text", table.name)).await;
        other.remove(&world).await;
        assert_migrates(&world, &[CREATING]).await;
        assert_migrates(&world, &[]).await;
    }
}

#[tokio::test]
async fn the_optional_columns_of_format_1_are_recognised() {
    let world = World::new().await;
    let optional: &[_] =
        if DATABASE == "MySQL" { &["fingerprint", "value", "batch"] } else { &["fingerprint", "value"] };
    CLAIMS.replace(&world, &[CLAIMS.format_1, optional].concat(), &CLAIMS.key).await;
    POSITIONS.remove(&world).await;
    assert_migrates(&world, &[CREATING, UPGRADING]).await;
}

#[tokio::test]
async fn purge_says_what_the_table_needs() {
    let world = World::new().await;
    CLAIMS.replace(&world, CLAIMS.format_1, &CLAIMS.key).await;
    assert_refused(purge(&world.pool).await, "`processed_messages` has an older format", "format 1");
    CLAIMS.remove(&world).await;
    assert_refused(purge(&world.pool).await, "`processed_messages` does not exist", "a missing table");
}

#[tokio::test]
async fn an_upgrade_that_the_database_refuses_is_explained() {
    for table in [CLAIMS, POSITIONS] {
        let world = World::new().await;
        table.replace(&world, table.format_1, &table.key).await;
        let pool = beginning_with(crate::READ_ONLY).connect(world.database.direct_url()).await.unwrap();
        assert_refused(migrate(&pool).await, "cannot upgrade the tables", table.name);
    }
}

#[tokio::test]
async fn an_upgrade_waits_for_the_handlers_table_for_ten_minutes() {
    const WAITING: &str = "the migration is waiting for another session";

    let setting = if DATABASE == "SQLite" { "PRAGMA busy_timeout = 0" } else { crate::SET_LIMIT };
    let world = World::new().await;
    CLAIMS.replace(&world, CLAIMS.format_1, &CLAIMS.key).await;
    let pool = beginning_with(setting).connect(world.database.direct_url()).await.unwrap();
    let mut holder = world.pool.begin().await.unwrap();
    let columns = quoted(CLAIMS.format_1);
    let insert = format!("INSERT INTO processed_messages ({columns}) VALUES ('tests', '', 'm', '2100-01-01')");
    holder.execute(AssertSqlSafe(insert)).await.unwrap();

    let _clock = FrozenClock::start();
    let mut migration = pin!(migrate(&pool));
    for seconds in [0, 599] {
        let result = step(migration.as_mut(), seconds, WAITING).await;
        assert!(result.is_none(), "after {seconds} seconds: {result:?}");
    }
    let error = step(migration, 6, WAITING).await.expect("the migration should give up").unwrap_err();
    assert!(Error::find(&error).is_none() && is_transient(&error), "{error}");
}
