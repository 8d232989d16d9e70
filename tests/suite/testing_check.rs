//! `testing::check` accepts idempotent handlers and reports faulty ones.

use std::cell::Cell;

use idempotent_runtime::testing;

use crate::IDENTIFIER_QUOTE;
use crate::suite::harness::World;

#[tokio::test]
async fn an_idempotent_handler_passes() {
    let world = World::new().await;
    let deliver = async |n: u64| world.deliver(&n.to_string()).await;
    testing::check(&world.pool, deliver).await.unwrap();
}

#[tokio::test]
async fn a_key_that_differs_between_deliveries_is_found() {
    let world = World::new().await;
    let deliver = async |n: u64| world.deliver(&format!("{n}-{}", world.claims().await)).await;
    let error = testing::check(&world.pool, deliver).await.unwrap_err().to_string();
    assert!(error.contains("a redelivery was processed again"), "{error}");
}

#[tokio::test]
async fn an_effect_outside_the_transaction_is_found() {
    let world = World::new().await;
    let deliver = async |n: u64| {
        world.run("INSERT INTO effects VALUES ('before')").await;
        world.deliver(&n.to_string()).await
    };
    let error = testing::check(&world.pool, deliver).await.unwrap_err().to_string();
    assert!(error.contains("a redelivery changed the table") && error.contains("effects"), "{error}");
}

/// Asserts that the check names `table` if a redelivery runs `statement` outside the transaction.
async fn assert_change_is_found(world: &World, statement: &str, table: &str) {
    let is_redelivery = Cell::new(false);
    let deliver = async |n: u64| {
        if is_redelivery.replace(true) {
            world.run(statement).await;
        }
        world.deliver(&n.to_string()).await
    };
    let error = testing::check(&world.pool, deliver).await.expect_err(statement).to_string();
    assert!(error.contains("a redelivery changed the table") && error.contains(table), "{statement}: {error}");
}

#[tokio::test]
async fn changes_are_found_whatever_the_table_and_column_names() {
    let world = World::new().await;
    for name in ["t", "line", "select", "sqlitex", "a b.c", "a\"b", "a`b", "a'b", "a\\", "a%s;--?", "\u{e9}"] {
        let escaped = name.replace(IDENTIFIER_QUOTE, &IDENTIFIER_QUOTE.repeat(2));
        let quoted = format!("{IDENTIFIER_QUOTE}{escaped}{IDENTIFIER_QUOTE}");
        world.run(&format!("CREATE TABLE {quoted} ({quoted} int, cents int)")).await;
        world.run(&format!("INSERT INTO {quoted} VALUES (1, 1)")).await;
        let name_prefix = name.split('"').next().unwrap();
        assert_change_is_found(&world, &format!("UPDATE {quoted} SET cents = 2"), name_prefix).await;
    }
}

#[tokio::test]
async fn changes_that_keep_the_concatenated_values_are_found() {
    let world = World::new().await;
    world.run("CREATE TABLE pairs (a int, b int, c varchar(9), d varchar(9))").await;
    world.run("INSERT INTO pairs VALUES (1, 23, 'x', 'y')").await;
    for change in ["a = 12, b = 3", "c = 'xy', d = ''", "d = NULL"] {
        assert_change_is_found(&world, &format!("UPDATE pairs SET {change}"), "pairs").await;
    }
}

#[tokio::test]
async fn a_dropped_table_is_found() {
    let world = World::new().await;
    world.run("CREATE TABLE dropped (id int)").await;
    assert_change_is_found(&world, "DROP TABLE dropped", "dropped").await;
}

#[tokio::test]
async fn a_pool_that_never_becomes_idle_is_reported() {
    let world = World::new().await;
    let _held = world.pool.acquire().await.unwrap();
    let error = testing::check(&world.pool, async |n: u64| world.deliver(&n.to_string()).await).await.unwrap_err();
    assert!(error.to_string().contains("did not become idle"), "{error}");
}
