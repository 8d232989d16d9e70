//! Positions whose number format 1 stored in nanoseconds.

use std::pin::pin;
use std::time::Duration;

use idempotent_runtime::{Claim, Outcome, Ties, UnixMillis, deliver_each, join, position_of};
use tokio::time::timeout;

use crate::format1::upgraded;
use crate::golden::format2::{OBSERVED_AT, SNOWFLAKE, observe};
use crate::harness::{Engine, assert_fixture_is_effective, upgrade_sql};

test_on_all_databases!(
    timestamp_positions_keep_their_order,
    timestamp_positions_keep_their_order_in_a_batch,
    timestamp_positions_keep_their_order_in_the_callers_transaction,
    the_documented_conversion_gives_microseconds,
    the_conversion_leaves_a_position_that_a_delivery_is_moving,
);

/// Milliseconds after the stored event, and the expected outcome. Format 1 stored that event's time in nanoseconds.
const READINGS: [(i64, Outcome<()>); 5] = [
    (-1, Outcome::Stale),
    (0, Outcome::Stale),
    (2, Outcome::Processed(())),
    (1, Outcome::Stale),
    (3, Outcome::Processed(())),
];

fn reading(offset: i64) -> Claim {
    Claim::new("tests.observe", offset).unwrap().sequence("boiler", UnixMillis(OBSERVED_AT.0 + offset)).ties(Ties::Skip)
}

async fn timestamp_positions_keep_their_order<DB: Engine>() {
    let db = upgraded::<DB>().await;
    for (offset, expected) in READINGS {
        let outcome = observe(&db.pool, &offset.to_string(), "boiler", UnixMillis(OBSERVED_AT.0 + offset)).await;
        assert_eq!(outcome.unwrap(), expected, "{offset}");
    }
    assert_eq!(position_of(&db.pool, "tests.observe", "", "boiler").await.unwrap(), Some((OBSERVED_AT.0 + 3) * 1000));
}

async fn timestamp_positions_keep_their_order_in_a_batch<DB: Engine>() {
    let db = upgraded::<DB>().await;
    // The first batch commits without moving the upgraded positions.
    for readings in [&READINGS[..2], &READINGS[..4], &READINGS[3..]] {
        let mut messages = readings.iter().map(|(offset, outcome)| (reading(*offset), *outcome)).collect::<Vec<_>>();
        messages.push((Claim::in_sequence("tests.consume", "posts/0", SNOWFLAKE - 1).unwrap(), Outcome::Stale));
        messages.push((Claim::new("other", (readings[0].0, readings.len())).unwrap(), Outcome::Processed(())));
        let expected = messages.iter().map(|(_, outcome)| *outcome).collect::<Vec<_>>();
        let batch = deliver_each(&db.pool, messages, async |_, _| Ok::<_, sqlx::Error>(())).await;
        assert_eq!(batch.unwrap().outcomes, expected);
    }
}

async fn timestamp_positions_keep_their_order_in_the_callers_transaction<DB: Engine>() {
    let db = upgraded::<DB>().await;
    let mut transaction = db.pool.begin().await.unwrap();
    for (offset, expected) in READINGS {
        let outcome = join(&mut transaction, &reading(offset), async |_| Ok::<_, sqlx::Error>(())).await;
        assert_eq!(outcome.unwrap(), expected, "{offset}");
    }
}

async fn the_documented_conversion_gives_microseconds<DB: Engine>() {
    let [list, convert] = [0, 1].map(|index| upgrade_sql("Convert timestamp positions", index));
    let db = upgraded::<DB>().await;
    let position = async || position_of(&db.pool, "tests.observe", "", "boiler").await.unwrap();
    let mut marked = db.run(list).await;
    marked.sort();
    assert_eq!(marked, ["tests.consume", "tests.observe"]);
    assert_eq!(position().await, Some(OBSERVED_AT.0 * 1_000_000));

    for _ in 0..2 {
        db.run(&convert.replace("shop.orders", "tests.observe")).await;
        assert_eq!(position().await, Some(OBSERVED_AT.0 * 1000));
    }
    assert_eq!(db.run(list).await, ["tests.consume"]);
    assert_fixture_is_effective(&db.pool).await;
    for (offset, expected) in READINGS {
        let outcome = observe(&db.pool, &offset.to_string(), "boiler", UnixMillis(OBSERVED_AT.0 + offset)).await;
        assert_eq!(outcome.unwrap(), expected, "{offset}");
    }
}

async fn the_conversion_leaves_a_position_that_a_delivery_is_moving<DB: Engine>() {
    let db = upgraded::<DB>().await;
    let convert = upgrade_sql("Convert timestamp positions", 1).replace("shop.orders", "tests.observe");
    let mut transaction = db.pool.begin().await.unwrap();
    let outcome = join(&mut transaction, &reading(2), async |_| Ok::<_, sqlx::Error>(())).await;
    assert_eq!(outcome.unwrap(), Outcome::Processed(()));

    let mut conversion = pin!(db.run(&convert));
    timeout(Duration::from_millis(100), &mut conversion).await.expect_err("the delivery has locked the position");
    transaction.commit().await.unwrap();
    conversion.await;
    assert_eq!(position_of(&db.pool, "tests.observe", "", "boiler").await.unwrap(), Some((OBSERVED_AT.0 + 2) * 1000));
}
