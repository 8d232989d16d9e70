//! `consecutive_from`: every number of an entity takes effect once and in order, whatever the order of arrival.

use std::assert_matches;

use idempotent_runtime::{
    Claim, Disposition, Error, Outcome, Ties, UnixSeconds, catalog, deliver, idempotent, position_of,
};
use serde_json::{Value, json};
use sqlx::Transaction;

use crate::Db;
use crate::suite::harness::batches::each_result;
use crate::suite::harness::paths::PATHS;
use crate::suite::harness::{World, claim, random, record};

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// The handlers fail for `!`.
    id: char,
    version: i64,
}

fn entries(pairs: &[(char, i64)]) -> Vec<Entry> {
    pairs.iter().map(|&(id, version)| Entry { id, version }).collect()
}

async fn apply(tx: &mut Transaction<'_, Db>, entry: Entry) -> sqlx::Result<()> {
    record(tx, &entry.version.to_string()).await?;
    if entry.id == '!' { Err(sqlx::Error::RowNotFound) } else { Ok(()) }
}

#[idempotent(
    key = "{account}:{entry.id}",
    sequence(entity = "{account}", number = "entry.version", consecutive_from = 1),
    batch(name = "book_entries", over = "entry")
)]
async fn book_entry(tx: &mut Transaction<'_, Db>, account: u32, entry: Entry) -> sqlx::Result<()> {
    apply(tx, entry).await
}

#[idempotent(key = "{entry.id}", sequence(entity = "{account}", number = "entry.version", consecutive_from = 1), join)]
async fn book_joined(tx: &mut Transaction<'_, Db>, account: u32, entry: Entry) -> sqlx::Result<()> {
    apply(tx, entry).await
}

#[idempotent(
    key = "{entry.id}",
    sequence(entity = "{account}", number = "entry.version", consecutive_from = 1),
    each = "entry in entries"
)]
async fn book_each(tx: &mut Transaction<'_, Db>, account: u32, entries: Vec<Entry>) -> sqlx::Result<()> {
    for entry in entries {
        apply(tx, entry).await?;
    }
    Ok(())
}

#[idempotent(sequence(entity = r#"{event["account"]}"#, number = r#"event["version"]"#, consecutive_from = -1))]
async fn book_json(tx: &mut Transaction<'_, Db>, event: &Value) -> sqlx::Result<()> {
    record(tx, "json").await
}

/// Names a result, after checking the disposition and text of this option's errors.
fn describe(result: sqlx::Result<Outcome<()>>) -> String {
    let error = match result {
        Ok(outcome) => return outcome.as_str().to_owned(),
        Err(sqlx::Error::RowNotFound) => return "failed".to_owned(),
        Err(error) => error,
    };
    match (Error::find(&error), Disposition::of(&error)) {
        (Some(Error::SequenceGap { expected, .. }), Disposition::Retry) => {
            assert!(error.to_string().contains(&expected.to_string()), "{error}");
            format!("needs {expected}")
        }
        (Some(Error::BelowFirstNumber { first, .. }), Disposition::DeadLetter) => {
            assert!(error.to_string().contains("consecutive_from"), "{error}");
            format!("below {first}")
        }
        (Some(Error::PredecessorFailed { .. }), Disposition::Retry) => "held back".to_owned(),
        other => panic!("{error}: {other:?}"),
    }
}

async fn submit(world: &World, claim: Claim) -> sqlx::Result<Outcome<()>> {
    deliver(&world.pool, &claim, async |tx| record(tx, "m").await).await
}

async fn submit_batch(world: &World, account: u32, pairs: &[(char, i64)]) -> Vec<String> {
    each_result(book_entries(&world.pool, account, &entries(pairs)).await).unwrap().into_iter().map(describe).collect()
}

/// Delivers keyed messages to account 7 one at a time, and checks what each leaves in the database.
async fn assert_rules(world: &World, consumer: &'static str, book: impl AsyncFn(Entry) -> sqlx::Result<Outcome<()>>) {
    let mut processed = 0;
    for (id, version, expected, position) in [
        ('b', 2, "needs 1", None),
        ('z', 0, "below 1", None),
        ('!', 1, "failed", None),
        ('a', 1, "processed", Some(1)),
        ('c', 3, "needs 2", Some(1)),
        ('!', 2, "failed", Some(1)),
        ('b', 2, "processed", Some(2)),
        ('c', 3, "processed", Some(3)),
        ('b', 2, "duplicate", Some(3)),
        ('z', 3, "stale", Some(3)),
        ('z', 1, "stale", Some(3)),
        ('z', 0, "below 1", Some(3)),
        ('a', 0, "below 1", Some(3)),
        // A known key uses up its number, so it must not be acknowledged early.
        ('a', 5, "needs 4", Some(3)),
        ('b', 4, "duplicate", Some(4)),
        ('a', 5, "duplicate", Some(5)),
        ('z', 6, "processed", Some(6)),
    ] {
        let entry = Entry { id, version };
        assert_eq!(describe(book(entry).await), expected, "{entry:?}");
        assert_eq!(position_of(&world.pool, consumer, "", 7).await.unwrap(), position, "{entry:?}");
        processed += i64::from(expected == "processed");
        assert_eq!((world.effects().await, world.claims().await), (processed, processed), "{entry:?}");
    }
}

#[tokio::test]
async fn the_rules_hold_for_single_deliveries() {
    let world = World::new().await;
    assert_rules(&world, "tests.book_entry", async |entry| book_entry(&world.pool, 7, entry).await).await;
}

#[tokio::test]
async fn the_rules_hold_without_the_macro() {
    let world = World::new().await;
    let book = async |entry: Entry| {
        let claim = Claim::new("tests", entry.id)?.sequence(7, entry.version).consecutive_from(1);
        deliver(&world.pool, &claim, async |tx| apply(tx, entry).await).await
    };
    assert_rules(&world, "tests", book).await;
}

#[tokio::test]
async fn the_rules_hold_with_join_even_if_the_caller_commits_after_an_error() {
    let world = World::new().await;
    let book = async |entry| {
        let mut tx = world.pool.begin().await.unwrap();
        let result = book_joined(&mut tx, 7, entry).await;
        tx.commit().await.unwrap();
        result
    };
    assert_rules(&world, "tests.book_joined", book).await;
}

#[tokio::test]
async fn the_rules_hold_with_batch() {
    let world = World::new().await;
    let book = async |entry| each_result(book_entries(&world.pool, 7, &[entry, entry]).await).unwrap().remove(0);
    assert_rules(&world, "tests.book_entry", book).await;
}

#[tokio::test]
async fn the_rules_hold_with_each() {
    let world = World::new().await;
    let book = async |entry| Ok(book_each(&world.pool, 7, vec![entry, entry]).await?.outcomes[0]);
    assert_rules(&world, "tests.book_each", book).await;
}

#[tokio::test]
async fn without_a_key_each_entity_counts_from_the_first_number() {
    let world = World::new().await;
    for (account, version, expected) in [
        (7, 0, "needs -1"),
        (7, -1, "processed"),
        (7, 1, "needs 0"),
        (8, 0, "needs -1"),
        (7, 0, "processed"),
        (7, 0, "stale"),
        (7, -1, "stale"),
        (7, -2, "below -1"),
        (7, 1, "processed"),
    ] {
        let event = json!({"account": account, "version": version});
        assert_eq!(describe(book_json(&world.pool, &event).await), expected, "{event}");
    }
    assert_eq!((world.effects().await, world.claims().await), (3, 0));
}

#[tokio::test]
async fn in_a_batch_a_gap_does_not_hold_back_the_message_that_fills_it() {
    let world = World::new().await;
    assert_eq!(submit_batch(&world, 7, &[('a', 1), ('c', 3), ('b', 2)]).await, ["processed", "needs 2", "processed"]);
    assert_eq!(world.effects().await, 2);

    let results = submit_batch(&world, 7, &[('c', 3), ('!', 4), ('e', 5)]).await;
    assert_eq!(results[..2], ["processed", "failed"]);
    assert!(["held back", "needs 4"].contains(&&*results[2]), "{results:?}");
    assert_eq!((world.effects().await, world.claims().await), (3, 3));
}

#[tokio::test]
async fn a_batch_has_the_same_results_as_single_deliveries() {
    let (world, mut random) = (World::new().await, random());
    for account in 0..15 {
        let pairs: Vec<_> = (0..18).map(|index| (random.char('a'..='f'), random.i64(1..3 + index / 4))).collect();
        let mut singly = Vec::new();
        for entry in entries(&pairs) {
            singly.push(describe(book_entry(&world.pool, 100 + account, entry).await));
        }
        for (chunk, expected) in pairs.chunks(6).zip(singly.chunks(6)) {
            assert_eq!(submit_batch(&world, account, chunk).await, expected, "{chunk:?} of {pairs:?}");
        }
    }
    assert_eq!(world.effects().await, world.claims().await);
}

#[tokio::test]
async fn with_each_an_error_fails_the_whole_call_and_names_its_item() {
    let world = World::new().await;
    let book = async |pairs| book_each(&world.pool, 7, entries(pairs)).await;
    let gap = book(&[('a', 1), ('a', 1), ('c', 3)][..]).await.unwrap_err();
    assert_matches!(
        Error::find(&gap),
        Some(Error::SequenceGap { expected: 2, number: 3, index: Some(2), .. }),
        "{gap}"
    );
    let below = book(&[('a', 1), ('z', 0)]).await.unwrap_err();
    assert_matches!(Error::find(&below), Some(Error::BelowFirstNumber { index: Some(1), .. }), "{below}");
    assert_eq!((world.effects().await, world.claims().await), (0, 0));

    let batch = book(&[('a', 1), ('a', 2), ('b', 2), ('b', 3)]).await.unwrap();
    assert_eq!(batch.outcomes, [Outcome::Processed(()), Outcome::Duplicate, Outcome::Stale, Outcome::Processed(())]);
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}

#[tokio::test]
async fn a_known_key_can_be_the_first_number_of_an_entity() {
    let world = World::new().await;
    world.deliver("a").await.unwrap();
    for (key, version, expected) in [("a", 1, "duplicate"), ("b", 2, "processed")] {
        assert_eq!(describe(submit(&world, claim(key).sequence(7, version).consecutive_from(1)).await), expected);
    }
}

#[tokio::test]
async fn a_reused_key_is_a_dead_letter_that_blocks_its_entity() {
    let world = World::new().await;
    let entry = |key, version: i64| claim(key).sequence(7, version).consecutive_from(1).fingerprint(version);
    submit(&world, entry("a", 1)).await.unwrap();
    let error = submit(&world, entry("a", 2)).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::FingerprintMismatch { .. }), "{error}");
    assert_eq!(describe(submit(&world, entry("c", 3)).await), "needs 2");
}

#[tokio::test]
async fn numbers_at_the_ends_of_i64_do_not_overflow() {
    let world = World::new().await;
    for (first, number, expected) in [
        (i64::MIN, i64::MIN, "processed"),
        (i64::MIN, i64::MIN, "stale"),
        (i64::MIN, i64::MAX, "needs -9223372036854775807"),
        (i64::MAX, i64::MAX, "processed"),
        (i64::MAX, i64::MAX, "stale"),
    ] {
        let claim = Claim::in_sequence("tests", first, number).unwrap().consecutive_from(first);
        assert_eq!(describe(submit(&world, claim).await), expected, "{first} {number}");
    }
}

#[tokio::test]
async fn what_the_macro_rejects_is_an_error_without_it() {
    let world = World::new().await;
    for invalid in [
        claim("m").consecutive_from(1),
        claim("m").sequence(7, UnixSeconds(0)).consecutive_from(0),
        claim("m").sequence(7, 1).ties(Ties::Run).consecutive_from(1),
        claim("m").sequence(7, 1).consecutive_from(1).ties(Ties::Run),
    ] {
        let error = submit(&world, invalid).await.unwrap_err();
        assert_matches!(&error, sqlx::Error::InvalidArgument(text) if text.contains("consecutive_from"));
    }
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

#[test]
fn the_catalog_shows_the_first_number() {
    let catalog = catalog().to_string();
    let row = catalog.lines().find(|row| row.starts_with("| tests.book_joined |")).unwrap();
    assert!(row.ends_with(r#"| number = "entry.version", consecutive_from = 1, join |"#), "{row}");
}

#[tokio::test]
async fn an_entity_that_is_behind_the_first_number_continues_there() {
    let world = World::new().await;
    for path in PATHS {
        let version = |number: i64| claim(&number.to_string()).sender(format!("{path:?}")).sequence("order", number);
        assert_eq!(path.deliver(&world, &version(3)).await, "processed");
        for (number, expected) in [(9, "BelowFirstNumber"), (11, "SequenceGap"), (10, "processed"), (11, "processed")] {
            let claim = version(number).consecutive_from(10);
            assert_eq!(path.deliver(&world, &claim).await, expected, "{path:?} {number}");
        }
    }
}
