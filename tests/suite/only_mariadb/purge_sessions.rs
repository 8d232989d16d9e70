//! A purge after a raised retention, on a connection that the application has changed.

use idempotent_runtime::purge;
use sqlx::Executor as _;
use sqlx::pool::PoolOptions;

use crate::suite::harness::World;
use crate::suite::harness::raised_retentions::{RAISED, had_retention, store_backlog};

async fn purge_after(statements: &'static str) -> World {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    had_retention(&world, 7).await;
    store_backlog(&world, 1).await;
    world.pool.execute(statements).await.unwrap();
    assert_eq!((purge(&world.pool).await.unwrap(), world.claims().await), (50, 50), "{statements}");
    world
}

#[tokio::test]
async fn a_transaction_that_was_left_open_is_not_committed() {
    let world = purge_after("BEGIN; INSERT INTO effects VALUES ('abandoned')").await;
    assert_eq!(world.effects().await, 0);
}

#[tokio::test]
async fn claims_are_extended_under_other_settings() {
    for setting in [
        "SET sql_safe_updates = 1",
        "SET autocommit = 0",
        "SET sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES'",
        "SET collation_connection = utf16_general_ci",
    ] {
        purge_after(setting).await;
    }
}

/// An import without a strict `sql_mode` can leave such a date. A raised handler keeps that claim, which may be young.
#[tokio::test]
async fn a_zero_date_does_not_stop_the_purge() {
    for (consumer, deleted) in [("tests.other", 51_u64), (RAISED, 50)] {
        let world = World::new().await;
        had_retention(&world, 7).await;
        store_backlog(&world, 1).await;
        let insert = format!(
            "SET sql_mode = '';
            INSERT INTO processed_messages (consumer, sender, `key`, processed_at, expires_at, token)
            VALUES ('{consumer}', '', 'imported', '0000-00-00', '2001-01-01', 0)"
        );
        world.run(&insert).await;
        assert_eq!(
            (purge(&world.pool).await.expect(consumer), world.claims().await),
            (deleted, 101 - deleted.cast_signed()),
            "{consumer}"
        );
    }
}
