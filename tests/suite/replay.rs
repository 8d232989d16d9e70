//! With `replay`, a duplicate returns the first delivery's value.

use std::collections::BTreeMap;
use std::fmt::Debug;

use idempotent_runtime::{Error, Outcome, idempotent, replay};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::Transaction;
use sqlx::pool::PoolOptions;
use tokio::task::JoinSet;

use crate::Db;
use crate::suite::harness::{World, claim, record};

#[idempotent(key = "{id}", replay)]
async fn answer(tx: &mut Transaction<'_, Db>, id: &str, text: &str) -> sqlx::Result<String> {
    record(tx, id).await?;
    tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    Ok(text.to_owned())
}

async fn returning<T: Serialize + DeserializeOwned>(world: &World, key: &str, value: T) -> sqlx::Result<Outcome<T>> {
    replay(&world.pool, &claim(key), async |tx| record(tx, key).await.map(|()| value)).await
}

#[tokio::test]
async fn duplicate_replays_the_first_value() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let text = "\u{1f600} 'quoted' \"twice\" \\ \0 \n ? $1 {}";
    assert_eq!(answer(&world.pool, "m", text).await.unwrap(), Outcome::Processed(text.to_owned()));
    assert_eq!(answer(&world.pool, "m", "another").await.unwrap(), Outcome::Replayed(text.to_owned()));
    assert_eq!(world.effects().await, 1);
}

#[tokio::test]
async fn concurrent_deliveries_return_the_same_value() {
    let world = World::new().await;
    let mut deliveries = JoinSet::new();
    for number in 0..16 {
        let pool = world.pool.clone();
        deliveries.spawn(async move { answer(&pool, "m", &number.to_string()).await.unwrap().value().unwrap() });
    }
    let answers = deliveries.join_all().await;
    assert!(answers.iter().all(|answer| *answer == answers[0]), "{answers:?}");
}

#[tokio::test]
async fn values_round_trip() {
    async fn same<T: Serialize + DeserializeOwned + Clone + Debug + PartialEq>(world: &World, value: T) {
        let key = format!("{value:?}");
        assert!(returning(world, &key, value.clone()).await.unwrap().is_processed());
        assert_eq!(returning(world, &key, value.clone()).await.unwrap(), Outcome::Replayed(value));
    }
    let world = World::new().await;
    same(&world, ()).await;
    same(&world, None::<u8>).await;
    same(&world, u64::MAX).await;
    same(&world, [0.1 + 0.2, 5e-324, f64::MAX]).await;
    same(&world, BTreeMap::from([(1, "a".to_owned())])).await;
}

#[tokio::test]
async fn unstorable_value_rolls_back() {
    let world = World::new().await;
    let error = returning(&world, "5 MB", "a".repeat(5_000_000)).await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::ValueTooLarge { bytes: 5_000_002 })), "{error}");
    // JSON cannot represent NaN.
    assert!(matches!(returning(&world, "NaN", f64::NAN).await.unwrap_err(), sqlx::Error::Encode(_)));
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
    // With its quotes it is 1 MiB.
    let largest = "a".repeat((1 << 20) - 2);
    assert!(returning(&world, "1 MiB", largest.clone()).await.unwrap().is_processed());
    assert_eq!(returning(&world, "1 MiB", String::new()).await.unwrap().value(), Some(largest));
}

#[tokio::test]
async fn failed_run_stores_no_value() {
    let world = World::new().await;
    let failing = async |_: &mut Transaction<'_, Db>| Err::<u8, _>(sqlx::Error::RowNotFound);
    replay(&world.pool, &claim("m"), failing).await.unwrap_err();
    assert_eq!(world.claims().await, 0);
    assert_eq!(returning(&world, "m", 2).await.unwrap(), Outcome::Processed(2));
    assert_eq!(returning(&world, "m", 3).await.unwrap(), Outcome::Replayed(2));
}

#[tokio::test]
async fn missing_or_unreadable_value_returns_duplicate() {
    let world = World::new().await;
    assert!(world.deliver("without").await.unwrap().is_processed());
    assert_eq!(returning(&world, "without", 1).await.unwrap(), Outcome::Duplicate);
    assert!(returning(&world, "another type", "text".to_owned()).await.unwrap().is_processed());
    assert_eq!(returning(&world, "another type", 1).await.unwrap(), Outcome::Duplicate);
}
