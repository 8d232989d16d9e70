//! `occurred_at`: a message that is older than the retention and has no claim may have been processed and purged.

use std::assert_matches;
use std::time::{Duration, SystemTime};

use idempotent_runtime::{
    Claim, Disposition, Error, Outcome, Ties, Timestamp, UnixMillis, UnixSeconds, deliver, deliver_each, idempotent,
    purge,
};
use servers::log;
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::clock::now;
use crate::suite::harness::paths::{PATHS, Path, assert_is_misuse};
use crate::suite::harness::results::labels;
use crate::suite::harness::{WEEK, World, claim, claim_for, record};

const HOUR: Duration = Duration::from_hours(1);

#[idempotent(key = "{id}", occurred_at = "time", retention = "2h")]
async fn dated(tx: &mut Transaction<'_, Db>, id: &str, time: SystemTime) -> sqlx::Result<()> {
    record(tx, id).await
}

#[idempotent(key = "{message.0}", occurred_at = "message.1", retention = "2h", each = "message in messages")]
async fn all_dated(tx: &mut Transaction<'_, Db>, messages: Vec<(u8, SystemTime)>) -> sqlx::Result<()> {
    record(tx, &messages.len().to_string()).await
}

#[tokio::test]
async fn a_message_older_than_its_retention_is_refused() {
    let world = World::new().await;
    let now = SystemTime::now();
    let refused = dated(&world.pool, "old", now - 3 * HOUR).await.unwrap_err();
    assert_matches!(Error::find(&refused), Some(Error::Expired { .. }), "{refused}");
    for (id, time) in [("recent", now - HOUR), ("from the future", now + 3 * HOUR)] {
        assert!(dated(&world.pool, id, time).await.unwrap().is_processed(), "{id}");
    }
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}

#[tokio::test]
async fn a_claim_counts_until_it_is_purged() {
    let world = World::new().await;
    let claim = |age| Claim::new("tests", "m").unwrap().retention(HOUR).occurred_at(SystemTime::now() - age);
    let deliver = async |age| deliver(&world.pool, &claim(age), async |tx| record(tx, "m").await).await;
    assert!(deliver(Duration::ZERO).await.unwrap().is_processed());
    assert_eq!(deliver(2 * HOUR).await.unwrap(), Outcome::Duplicate);
    world.run("DELETE FROM processed_messages").await;
    let refused = deliver(2 * HOUR).await.unwrap_err();
    assert_matches!(Error::find(&refused), Some(Error::Expired { .. }), "{refused}");
    assert_eq!(world.effects().await, 1);
}

#[tokio::test]
async fn an_old_version_is_stale_however_old_it_is() {
    let world = World::new().await;
    for (number, age, expected) in [(2, 0, "processed"), (1, 3, "stale"), (3, 0, "processed")] {
        let time = SystemTime::now() - age * HOUR;
        let claim = claim_for("tests", number).retention(HOUR).occurred_at(time).sequence("order", number);
        let outcome = deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap();
        assert_eq!(outcome.as_str(), expected);
        // Positions are kept for ever, so a number alone never expires.
        let claim = Claim::in_sequence("tests", "stream", number).unwrap().retention(HOUR).occurred_at(time - 3 * HOUR);
        let outcome = deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await.unwrap();
        assert_eq!(outcome.as_str(), expected);
    }
}

#[tokio::test]
async fn an_old_item_refuses_its_batch() {
    let world = World::new().await;
    let now = SystemTime::now();
    let refused = all_dated(&world.pool, vec![(1, now), (2, now - 3 * HOUR), (3, now)]).await.unwrap_err();
    assert_matches!(Error::find(&refused), Some(Error::Expired { index: Some(1), .. }), "{refused}");
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
    // Unless it was processed.
    all_dated(&world.pool, vec![(2, now)]).await.unwrap();
    let batch = all_dated(&world.pool, vec![(1, now), (2, now - 3 * HOUR), (3, now)]).await.unwrap();
    assert_eq!(batch.outcomes, [Outcome::Processed(()), Outcome::Duplicate, Outcome::Processed(())]);
}

#[tokio::test]
async fn every_kind_of_timestamp_means_the_same() {
    let world = World::new().await;
    let seconds = |age: Duration| {
        let time = (SystemTime::now() - age).duration_since(SystemTime::UNIX_EPOCH).unwrap();
        i64::try_from(time.as_secs()).unwrap()
    };
    let kinds: [fn(i64) -> Box<dyn Timestamp>; 4] = [
        |seconds| Box::new(UnixSeconds(seconds)),
        |seconds| Box::new(UnixMillis(1_000 * seconds)),
        |seconds| Box::new(chrono::DateTime::from_timestamp(seconds, 0).unwrap()),
        |seconds| Box::new(time::OffsetDateTime::from_unix_timestamp(seconds).unwrap()),
    ];
    for (kind, time) in kinds.into_iter().enumerate() {
        let claim = |age| Claim::new("tests", kind).unwrap().retention(2 * HOUR).occurred_at(&*time(seconds(age)));
        let deliver = async |age| deliver(&world.pool, &claim(age), async |tx| record(tx, "m").await).await;
        let refused = deliver(3 * HOUR).await.unwrap_err();
        assert_matches!(Error::find(&refused), Some(Error::Expired { .. }), "{kind}: {refused}");
        assert!(deliver(HOUR).await.unwrap().is_processed(), "{kind}");
    }
    // The extremes of the range.
    for (time, expected) in [(i64::MIN, "Expired"), (i64::MAX, "processed")] {
        let claim = Claim::new("tests", time).unwrap().retention(WEEK).occurred_at(UnixSeconds(time));
        assert_eq!(labels(&[deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await]), [expected]);
    }
}

#[tokio::test]
async fn retention_counts_from_a_future_occurred_at() {
    let world = World::new().await;
    let time = SystemTime::now() + Duration::from_mins(10);
    let short = |key| Claim::new("tests", key).unwrap().retention(Duration::from_millis(1));
    for expected in [Outcome::Processed(()), Outcome::Duplicate] {
        let single = short("a").occurred_at(time);
        assert_eq!(deliver(&world.pool, &single, async |tx| record(tx, "a").await).await.unwrap(), expected);
        let messages = vec![(short("b").occurred_at(time), ()), (short("undated"), ())];
        let batch = deliver_each(&world.pool, messages, async |tx, _| record(tx, "b").await).await.unwrap();
        assert_eq!(batch.outcomes, [expected, Outcome::Processed(())]);
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert_eq!(purge(&world.pool).await.unwrap(), 1);
    }
}

#[tokio::test]
async fn a_timestamp_in_the_wrong_unit_does_not_move_the_position() {
    let world = World::new().await;
    let now = SystemTime::now().unix_micros() / 1_000_000;
    let keyed: fn(UnixSeconds) -> _ = |time| Ok(Claim::new("tests", time.0)?.sequence("keyed", time));
    let keyless: fn(UnixSeconds) -> _ = |time| Claim::in_sequence("tests", "keyless", time);
    for claim in [keyed, keyless] {
        let deliver = async |time| {
            let claim = claim(time)?.ties(Ties::Skip).retention(WEEK).occurred_at(time);
            deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await
        };
        assert!(deliver(UnixSeconds(now)).await.unwrap().is_processed());
        for (time, text) in [(now * 10, "more than a day in the future"), (now * 1000, "before the year 10000")] {
            let error = deliver(UnixSeconds(time)).await.unwrap_err();
            assert!(error.to_string().contains(text), "{error}");
            assert_eq!(Disposition::of(&error), Disposition::DeadLetter);
        }
        assert!(deliver(UnixSeconds(now + 1)).await.unwrap().is_processed());
    }
}

#[idempotent(sequence(entity = "{sensor}", number = "time", ties = "skip"), occurred_at = "time")]
async fn take_reading(tx: &mut Transaction<'_, Db>, sensor: &str, time: UnixSeconds) -> sqlx::Result<()> {
    record(tx, sensor).await
}

#[tokio::test]
async fn a_handler_without_a_key_can_guard_its_sequence() {
    let world = World::new().await;
    let error = take_reading(&world.pool, "a", UnixSeconds(17_000_000_000)).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FutureTimestamp { .. }), "{error}");
    assert!(take_reading(&world.pool, "a", UnixSeconds(1_700_000_000)).await.unwrap().is_processed());
}

/// The clock moves on during a delivery, so one side of each limit has a margin.
#[tokio::test]
async fn an_event_may_be_as_old_as_the_retention_and_a_day_ahead() {
    // In milliseconds.
    const MINUTE: i64 = 60_000;
    const HOUR: i64 = 3_600_000;
    const DAY: i64 = 86_400_000;

    let with_key: fn(&str) -> Claim = claim;
    let with_both: fn(&str) -> Claim = |id| claim(id).sequence(id, 1);
    let with_sequence: fn(&str) -> Claim = |id| Claim::in_sequence("tests", id, 1).unwrap();
    // How far the event is ahead, the result, and whether a warning is logged.
    let table = [
        (with_key, -HOUR - 1, "Expired", false),
        (with_key, -HOUR + 2 * MINUTE, "processed", false),
        (with_key, DAY, "processed", false),
        (with_key, DAY + 2 * MINUTE, "processed", true),
        (with_both, -HOUR - 1, "Expired", false),
        (with_both, DAY + 2 * MINUTE, "FutureTimestamp", false),
        (with_sequence, -HOUR - 1, "processed", false),
        (with_sequence, DAY, "processed", false),
        (with_sequence, DAY + 2 * MINUTE, "FutureTimestamp", false),
    ];
    let world = World::new().await;
    for path in PATHS {
        for (row, (claim, ahead, expected, warns)) in table.into_iter().enumerate() {
            log::start();
            let id = format!("{path:?}{row}");
            let time = UnixMillis(now(&world).await + ahead);
            let claim = claim(&id).retention(Duration::from_hours(1)).occurred_at(time);
            assert_eq!(path.deliver(&world, &claim).await, expected, "{id}");
            let warning = ["WARN", "expiry: `occurred_at` is more than a day in the future"];
            assert_eq!(log::has_line(&warning), warns, "{id}: {}", log::text());
        }
    }
}

#[tokio::test]
async fn a_claim_with_a_key_and_occurred_at_needs_a_retention() {
    let world = World::new().await;
    for claim in [
        claim("m").occurred_at(SystemTime::now()),
        claim("m").occurred_at(UnixSeconds(0)),
        claim("m").occurred_at(None::<UnixSeconds>),
        claim("m").occurred_at(serde_json::json!("soon")),
    ] {
        assert_is_misuse(&world, &Path::ALL, &claim, "needs a `retention`").await;
    }
    let keyless = Claim::in_sequence("tests", "order", 1).unwrap().occurred_at(UnixSeconds(0));
    assert_eq!(Path::Single.deliver(&world, &keyless).await, "processed");
}
