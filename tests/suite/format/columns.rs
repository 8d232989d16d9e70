//! What a first and a later delivery write to each column, by every path. [`Rows`] names the columns.

use std::time::{Duration, SystemTime};

use idempotent_runtime::{Claim, Ties, UnixMillis, UnixSeconds};

use super::rows::{Rows, backdate, clear};
use crate::suite::harness::paths::Path;
use crate::suite::harness::{WEEK, World, claim, claim_for};

const TWO_HOURS: Duration = Duration::from_hours(2);
/// 2100-01-02 03:04:05.678
const FUTURE: UnixMillis = UnixMillis(4_102_542_245_678);
/// The time that [`backdate`] sets.
const OLD: &str = "2001-01-01 00:00:00.000";
/// The fingerprint of the value 100.
const FINGERPRINT: &str = "d5312ed165126e55649ecb23ae1d48887544976efea46a48eb5d85a6eeb4d306";

/// Returns what the `fingerprint` column shows for a claim from [`Path::fingerprinted`].
fn fingerprint(path: Path) -> &'static str {
    if path.takes_fingerprints() { FINGERPRINT } else { "NULL" }
}

fn keyless(entity: &str, number: i64) -> Claim {
    Claim::in_sequence("tests", entity, number).unwrap()
}

#[tokio::test]
async fn a_first_delivery_writes_its_claim() {
    let world = World::new().await;
    let an_hour_ago = SystemTime::now() - Duration::from_hours(1);
    for path in Path::ALL {
        // Out of order, because the rows are sorted before they are inserted.
        let messages = [
            claim("d").retention(Duration::MAX).occurred_at(UnixSeconds(i64::MAX)),
            claim("a"),
            claim("c").retention(Duration::from_millis(60_111)).occurred_at(FUTURE),
            path.fingerprinted(claim("b'B ").sender("E\\u").retention(TWO_HOURS).occurred_at(an_hour_ago)),
            claim("e").retention(WEEK).occurred_at(FUTURE).occurred_at(None::<UnixMillis>),
            path.fingerprinted(claim("a").retention(TWO_HOURS)),
        ];
        let rows = Rows::after(&world, path.deliver_all(&world.pool, &messages)).await;
        let expected = [
            format!("tests |  | a | now | now+36500d | random | NULL | {}", path.value("1")),
            format!("tests |  | c | now | 2100-01-02 03:05:05.789 | random | NULL | {}", path.value("2")),
            format!("tests |  | d | now | 9099-12-08 00:00:00.000 | random | NULL | {}", path.value("0")),
            format!("tests |  | e | now | now+7d | random | NULL | {}", path.value("4")),
            format!("tests | E\\u | b'B%20 | now | now+2h | random | {} | {}", fingerprint(path), path.value("3")),
        ];
        assert_eq!(rows.claims, expected, "{path:?}");
        assert_eq!(rows.positions, [""; 0], "{path:?}");
        clear(&world).await;
    }
}

#[tokio::test]
async fn a_first_delivery_writes_its_position() {
    let world = World::new().await;
    let messages = [
        keyless("twice", 1),
        keyless("twice", 3),
        keyless("twice", 2),
        keyless("min", i64::MIN),
        keyless("max", i64::MAX),
        keyless("consecutive", 0).consecutive_from(0),
        claim("a").sender("E\\u").sequence("b'B ", FUTURE).ties(Ties::Skip),
    ];
    for path in Path::ALL {
        let rows = Rows::after(&world, path.deliver_all(&world.pool, &messages)).await;
        let expected = [
            "tests |  | consecutive | 0 | now | random",
            "tests |  | max | 9223372036854775807 | now | random",
            "tests |  | min | -9223372036854775808 | now | random",
            "tests |  | twice | 3 | now | random",
            "tests | E\\u | b'B%20 | 4102542245678000 | now | random",
        ];
        assert_eq!(rows.positions, expected, "{path:?}");
        let expected = format!("tests | E\\u | a | now | now+36500d | random | NULL | {}", path.value("6"));
        assert_eq!(rows.claims, [expected], "{path:?}");
        clear(&world).await;
    }
}

#[tokio::test]
async fn a_later_delivery_leaves_a_claim_unchanged() {
    let world = World::new().await;
    let first = [claim("a"), claim("b").fingerprint(100), claim("c").fingerprint(100), keyless("order", 5)];
    for path in Path::ALL {
        let later = [
            claim("c"),
            path.fingerprinted(claim("a").retention(TWO_HOURS).occurred_at(FUTURE)),
            path.fingerprinted(claim("b")),
            claim("stale").sequence("order", 4),
            // The claim belongs to the message that runs, which also makes a shared transaction commit.
            claim("d").sequence("order", 4),
            path.fingerprinted(claim("d").sequence("order", 6).retention(TWO_HOURS)),
        ];
        Path::ReplayBatch.deliver_all(&world.pool, &first).await.unwrap();
        backdate(&world).await;
        let rows = Rows::after(&world, path.deliver_all(&world.pool, &later)).await;
        let expected = [
            format!("tests |  | a | {OLD} | {OLD} | 7 | NULL | 0"),
            format!("tests |  | b | {OLD} | {OLD} | 7 | {FINGERPRINT} | 1"),
            format!("tests |  | c | {OLD} | {OLD} | 7 | {FINGERPRINT} | 2"),
            format!("tests |  | d | now | now+2h | random | {} | {}", fingerprint(path), path.value("5")),
        ];
        assert_eq!(rows.claims, expected, "{path:?}");
        clear(&world).await;
    }
}

#[tokio::test]
async fn a_later_delivery_rewrites_a_position_only_if_its_number_is_applied() {
    let world = World::new().await;
    let entities = ["consecutive", "duplicate", "equal", "higher", "lower", "tie"];
    let first = entities.map(|entity| claim(entity).sequence(entity, 5));
    let later = [
        claim("consecutive").sequence("consecutive", 6).consecutive_from(5),
        claim("duplicate").sequence("duplicate", 9),
        claim("duplicate").sequence("unknown", 9),
        keyless("equal", 5),
        keyless("higher", 9),
        keyless("lower", 4),
        claim("new").sequence("tie", 5).ties(Ties::Run),
    ];
    for path in Path::ALL {
        Path::Each.deliver_all(&world.pool, &first).await.unwrap();
        backdate(&world).await;
        let rows = Rows::after(&world, path.deliver_all(&world.pool, &later)).await;
        let expected = [
            "tests |  | consecutive | 6 | now | random",
            "tests |  | duplicate | 5 | 2001-01-01 00:00:00.000 | 7",
            "tests |  | equal | 5 | 2001-01-01 00:00:00.000 | 7",
            "tests |  | higher | 9 | now | random",
            "tests |  | lower | 5 | 2001-01-01 00:00:00.000 | 7",
            "tests |  | tie | 5 | now | random",
        ];
        assert_eq!(rows.positions, expected, "{path:?}");
        clear(&world).await;
    }
}

#[tokio::test]
async fn the_longest_names_are_stored_whole() {
    let world = World::new().await;
    let consumer: &str = "c".repeat(128).leak();
    let (sender, key, entity) = ("s".repeat(128), "k".repeat(255), "e".repeat(255));
    let message = claim_for(consumer, &key).sender(&sender).sequence(&entity, 1);
    let messages = [message.clone(), message];
    for path in [Path::Single, Path::Each] {
        let rows = Rows::after(&world, path.deliver_all(&world.pool, &messages)).await;
        assert_eq!(rows.claims, [format!("{consumer} | {sender} | {key} | now | now+36500d | random | NULL | NULL")]);
        assert_eq!(rows.positions, [format!("{consumer} | {sender} | {entity} | 1 | now | random")]);
        clear(&world).await;
    }
}
