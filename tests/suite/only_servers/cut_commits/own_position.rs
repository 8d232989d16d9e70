//! A known key under the next number commits only a position. If the reply is lost, the retry finds that position.

use servers::{Cut, Proxy};
use sqlx::pool::PoolOptions;

use super::consumer::{Consumer, Message, Options};
use crate::suite::harness::World;
use crate::suite::harness::paths::Path;
use crate::suite::harness::results::labels;
use crate::suite::harness::tables::DATABASE;

/// Returns the results of a call whose reply is lost. Asserts that nothing ran, and that the entity goes on from 4.
async fn lose_reply(path: Path, purged: &[&str], messages: &[Message]) -> Vec<String> {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    let consumer = Consumer::with_history(&world, Options::ConsecutiveWithKey, path, purged).await;
    let effects = world.effects().await;

    // On MySQL and MariaDB, the request that begins a batch contains a `COMMIT` too.
    proxy.cut(Cut::After(if DATABASE == "MySQL" { "RELEASE SAVEPOINT idempotent_claim" } else { "COMMIT" }));
    let results = consumer.call(&pool, messages).await.unwrap();
    assert!(!proxy.is_waiting());

    assert_eq!(world.effects().await, effects);
    assert_eq!(world.number("SELECT number FROM processed_messages_positions WHERE entity = 'first'").await, 4);
    assert_eq!(labels(&consumer.call(&pool, &["d5"]).await.unwrap()), ["processed"]);
    labels(&results)
}

#[tokio::test]
async fn a_single_message_is_a_duplicate() {
    assert_eq!(lose_reply(Path::Single, &[], &["c4"]).await, ["duplicate"]);
}

#[tokio::test]
async fn purged_messages_are_stale_in_a_batch() {
    let results = lose_reply(Path::Batch, &["a", "b"], &["a1", "b2", "c3", "c4"]).await;
    assert_eq!(results, ["stale", "stale", "duplicate", "duplicate"]);
}

#[tokio::test]
async fn purged_messages_are_stale_with_each() {
    let results = lose_reply(Path::Each, &["a", "b"], &["a1", "b2", "c3", "c4"]).await;
    assert_eq!(results, ["stale", "stale", "duplicate", "duplicate"]);
}

#[tokio::test]
async fn a_batch_does_not_lower_the_position() {
    assert_eq!(lose_reply(Path::Batch, &[], &["a1", "b2", "c4"]).await, ["duplicate"; 3]);
}

#[tokio::test]
async fn a_batch_over_two_entities_does_not_delete_the_position() {
    assert_eq!(lose_reply(Path::Batch, &[], &["c4", "x1", "x2"]).await, ["duplicate"; 3]);
}
