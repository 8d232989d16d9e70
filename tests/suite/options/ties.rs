//! `ties`: whether a message runs if its number equals its entity's position.

use std::assert_matches;

use idempotent_runtime::{Claim, Error, JsonExt as _, Outcome, Ties, UnixSeconds, deliver, deliver_each, idempotent};
use sqlx::{AssertSqlSafe, Executor as _, Transaction};

use super::sequence::Order;
use crate::Db;
use crate::suite::harness::batches::each_result;
use crate::suite::harness::paths::{PATHS, Path, assert_is_misuse};
use crate::suite::harness::results::labels;
use crate::suite::harness::{World, claim, processed_copies, record};

/// A key and a number.
type Change = (&'static str, i64);

const CHANGES: [Change; 6] = [("a", 5), ("b", 5), ("a", 5), ("c", 4), ("d", 6), ("b", 5)];
const IF_TIES_SKIP: [&str; 6] = ["processed", "stale", "duplicate", "stale", "processed", "stale"];
const IF_TIES_RUN: [&str; 6] = ["processed", "processed", "duplicate", "stale", "processed", "duplicate"];

#[idempotent(sequence(entity = "{order}", number = "change.1"))]
async fn without_key(_tx: &mut Transaction<'_, Db>, order: u8, change: Change) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(
    key = "{order}:{change.0}",
    sequence(entity = "{order}", number = "change.1", ties = "skip"),
    batch(name = "skip_all_ties", over = "change")
)]
async fn skip_ties(_tx: &mut Transaction<'_, Db>, order: u8, change: Change) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(
    key = "{change.0}",
    sequence(entity = "{order}", number = "change.1", ties = "run"),
    each = "change in changes"
)]
async fn run_ties(_tx: &mut Transaction<'_, Db>, order: u8, changes: Vec<Change>) -> sqlx::Result<Vec<Change>> {
    Ok(changes)
}

#[tokio::test]
async fn a_tie_runs_only_if_the_attribute_says_so() {
    let world = World::new().await;
    for (change, expected) in CHANGES.into_iter().zip(IF_TIES_SKIP) {
        assert_eq!(skip_ties(&world.pool, 1, change).await.unwrap().as_str(), expected, "{change:?}");
    }
    assert_eq!(labels(&each_result(skip_all_ties(&world.pool, 2, &CHANGES).await).unwrap()), IF_TIES_SKIP);
    let batch = run_ties(&world.pool, 1, CHANGES.into()).await.unwrap();
    assert_eq!(batch.output.unwrap(), [("a", 5), ("b", 5), ("d", 6)]);
}

#[tokio::test]
async fn an_integer_tie_is_skipped_without_a_key_and_by_a_claim_that_says_so() {
    let world = World::new().await;
    for (change @ (key, number), expected) in CHANGES.into_iter().zip(IF_TIES_SKIP) {
        let skipping = Claim::new("tests", key).unwrap().sequence("order", number).ties(Ties::Skip);
        assert_eq!(Path::Single.deliver(&world, &skipping).await, expected, "{change:?}");
        let outcome = without_key(&world.pool, 1, change).await.unwrap();
        assert_eq!(outcome.as_str(), expected.replace("duplicate", "stale"), "{change:?}");
    }
}

#[tokio::test]
async fn a_tie_with_the_stored_number_has_the_same_outcome_on_every_path() {
    let world = World::new().await;
    for path in PATHS {
        for (ties, outcomes) in [(Ties::Skip, IF_TIES_SKIP), (Ties::Run, IF_TIES_RUN)] {
            for ((key, number), expected) in CHANGES.into_iter().zip(outcomes) {
                let claim = claim(key).sender(format!("{path:?}{ties:?}")).sequence("order", number).ties(ties);
                assert_eq!(path.deliver(&world, &claim).await, expected, "{claim:?}");
            }
        }
    }
}

#[tokio::test]
async fn each_message_of_one_call_follows_its_own_rule_for_ties() {
    let world = World::new().await;
    for (first, second, expected) in [(Ties::Skip, Ties::Run, "processed"), (Ties::Run, Ties::Skip, "stale")] {
        let tie = |key, ties| (claim(key).sender(expected).sequence("order", 5).ties(ties), ());
        let messages = vec![tie("a", first), tie("b", second)];
        let batch = deliver_each(&world.pool, messages, async |_, _| sqlx::Result::<()>::Ok(())).await.unwrap();
        assert_eq!(batch.outcomes.iter().map(Outcome::as_str).collect::<Vec<_>>(), ["processed", expected]);
    }
}

#[idempotent(key = "{id}", sequence(entity = "{order.id}", number = "order.version", ties = "run"))]
async fn update_with_ties(tx: &mut Transaction<'_, Db>, id: &str, order: Order) -> sqlx::Result<()> {
    record(tx, id).await
}

#[tokio::test]
async fn ties_run_for_new_keys_only() {
    let world = World::new().await;
    for (id, version, expected) in
        [("a", 5, "processed"), ("b", 5, "processed"), ("a", 5, "duplicate"), ("c", 4, "stale")]
    {
        let outcome = update_with_ties(&world.pool, id, Order { id: "order", version }).await.unwrap();
        assert_eq!(outcome.as_str(), expected, "{id}");
    }
    let keyless = Claim::in_sequence("tests", "order", 5).unwrap().ties(Ties::Run);
    let error = deliver(&world.pool, &keyless, async |tx| record(tx, "m").await).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { .. }), "{error}");
}

/// Stores the event's id as the ticket's state, and then returns `result`.
#[idempotent(key = "{event}", sequence(entity = "{ticket}", number = "created", ties = "run"))]
async fn update_ticket(
    tx: &mut Transaction<'_, Db>,
    event: i64,
    ticket: i64,
    created: UnixSeconds,
    result: sqlx::Result<()>,
) -> sqlx::Result<()> {
    tx.execute(AssertSqlSafe(format!("UPDATE tickets SET state = {event} WHERE id = {ticket}"))).await?;
    result
}

#[tokio::test]
async fn the_retry_of_an_older_tied_event_overwrites_the_newer() {
    let world = World::new().await;
    world.run("CREATE TABLE tickets (id integer PRIMARY KEY, state bigint); INSERT INTO tickets VALUES (7, 0)").await;
    let (older, newer, created) = (1, 2, UnixSeconds(1_700_000_000));
    let failed = update_ticket(&world.pool, older, 7, created, Err(sqlx::Error::RowNotFound)).await;
    assert_matches!(failed, Err(sqlx::Error::RowNotFound));

    for (event, runs, state) in [(newer, 1, newer), (older, 1, older), (newer, 0, older)] {
        assert_eq!(processed_copies(async || update_ticket(&world.pool, event, 7, created, Ok(())).await).await, runs);
        assert_eq!(world.number("SELECT state FROM tickets").await, state);
    }
}

fn without_ties() -> Claim {
    Claim::new("tests", "m").unwrap().sender("shop")
}

#[tokio::test]
async fn a_claim_with_a_key_and_an_integer_needs_ties_or_consecutive_numbers() {
    let world = World::new().await;
    for claim in [
        without_ties().sequence("order", 5),
        without_ties().sequence("order", Some(5_u64)),
        without_ties().sequence("order", serde_json::json!(5)),
        Claim::of("tests.skip_ties", &[("order", &1), ("change.0", &"a")]).unwrap().sequence("order", 5),
    ] {
        assert_is_misuse(&world, &Path::ALL, &claim, "needs `ties`").await;
    }
    let consecutive = without_ties().sequence("order", 5).consecutive_from(5);
    assert_eq!(Path::Single.deliver(&world, &consecutive).await, "processed");
}

#[tokio::test]
async fn a_claim_with_a_timestamp_needs_ties() {
    let world = World::new().await;
    let time = UnixSeconds(1_790_000_000);
    for claim in [
        without_ties().sequence("order", time),
        without_ties().sequence("order", Some(&time)),
        without_ties().sequence("order", serde_json::json!(time.0).timestamp()),
        Claim::in_sequence("tests", "order", time).unwrap(),
    ] {
        assert_is_misuse(&world, &Path::ALL, &claim, "needs `ties`").await;
    }
    for (key, ties, expected) in
        [("a", Ties::Skip, "processed"), ("b", Ties::Skip, "stale"), ("b", Ties::Run, "processed")]
    {
        assert_eq!(Path::Single.deliver(&world, &claim(key).sequence("order", time).ties(ties)).await, expected);
    }
}

#[tokio::test]
async fn a_time_in_too_fine_a_unit_does_not_make_later_events_stale() {
    let world = World::new().await;
    for path in PATHS {
        let name = format!("{path:?}");
        let at = |time| claim(&name).sequence(&name, UnixSeconds(time)).ties(Ties::Skip);
        let refused = Box::pin(path.deliver_all(&world.pool, &[at(1_790_000_000_000)])).await.unwrap_err();
        assert_matches!(Error::find(&refused), Some(Error::InvalidNumber { .. }), "{refused}");
        assert_eq!(path.deliver(&world, &at(1_790_000_001)).await, "processed");
    }
}
