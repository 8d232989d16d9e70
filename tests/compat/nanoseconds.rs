//! Positions whose number format 1 stored in nanoseconds.

use idempotent_runtime::{Claim, Outcome, UnixMillis, deliver_each, join, position_of};

use crate::format1::upgraded;
use crate::golden::format2::{OBSERVED_AT, SNOWFLAKE, observe};
use crate::harness::Engine;

test_on_all_databases!(
    timestamp_positions_keep_their_order,
    timestamp_positions_keep_their_order_in_a_batch,
    timestamp_positions_keep_their_order_in_the_callers_transaction,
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
    Claim::new("tests.observe", offset).unwrap().sequence("boiler", UnixMillis(OBSERVED_AT.0 + offset))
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
