//! `each`: a batch whose fresh items reach the body together.

use std::assert_matches;

use idempotent_runtime::{Batch, Claim, Error, Outcome, deliver_each, idempotent};
use sqlx::Transaction;
use tokio::task::JoinSet;

use crate::Db;
use crate::suite::harness::paths::{Path, assert_is_misuse};
use crate::suite::harness::{World, beginning_with, claim, record, settings};

const FRESH: Outcome<()> = Outcome::Processed(());

#[idempotent(key = "{id}", each = "id in ids")]
async fn import(tx: &mut Transaction<'_, Db>, ids: Vec<String>) -> sqlx::Result<usize> {
    for id in &ids {
        record(tx, id).await?;
    }
    Ok(ids.len())
}

#[idempotent(
    key = "{change.0}",
    sequence(entity = "{change.1}", number = "change.2", ties = "skip"),
    each = "change in changes",
    sender = "shop"
)]
async fn apply(tx: &mut Transaction<'_, Db>, changes: Vec<(u8, &str, i64)>) -> sqlx::Result<Vec<u8>> {
    record(tx, "applied").await?;
    Ok(changes.into_iter().map(|(id, ..)| id).collect())
}

fn ids<I: ToString>(ids: impl IntoIterator<Item = I>) -> Vec<String> {
    ids.into_iter().map(|id| id.to_string()).collect()
}

#[tokio::test]
async fn only_fresh_items_reach_the_body() {
    let world = World::new().await;
    import(&world.pool, ids(["old"])).await.unwrap();
    let batch = import(&world.pool, ids(["old", "new", "new", "other"])).await.unwrap();
    let outcomes = vec![Outcome::Duplicate, FRESH, Outcome::Duplicate, FRESH];
    assert_eq!(batch, Batch { output: Some(2), outcomes });
    assert_eq!((world.effects().await, world.claims().await), (3, 3));

    let again = import(&world.pool, ids(["other", "new"])).await.unwrap();
    assert_eq!(again, Batch { output: None, outcomes: vec![Outcome::Duplicate; 2] });
    assert_eq!(import(&world.pool, vec![]).await.unwrap(), Batch { output: None, outcomes: vec![] });
    assert_eq!(world.effects().await, 3);
}

#[tokio::test]
async fn deliver_each_matches_the_attribute() {
    let world = World::new().await;
    for expected in [FRESH, Outcome::Duplicate] {
        let messages = vec![(claim("a"), 1), (claim("b"), 2), (claim("a"), 3)];
        let batch = deliver_each(&world.pool, messages, async |tx, items: Vec<u8>| -> sqlx::Result<_> {
            record(tx, "m").await?;
            Ok(items)
        });
        let batch = batch.await.unwrap();
        assert_eq!(batch.outcomes, [expected, expected, Outcome::Duplicate]);
        assert_eq!(batch.output, expected.is_processed().then_some(vec![1, 2]));
    }
    assert_eq!(world.effects().await, 1);
}

#[tokio::test]
async fn an_item_without_a_key_fails_the_batch() {
    let world = World::new().await;
    let refused = import(&world.pool, ids(["a", "b", " ", "c"])).await.unwrap_err();
    assert_matches!(Error::find(&refused), Some(Error::MissingKey { index: Some(2), .. }), "{refused}");
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

#[tokio::test]
async fn a_failed_batch_leaves_nothing() {
    let world = World::new().await;
    let failed = deliver_each(&world.pool, vec![(claim("a"), 1), (claim("b"), 2)], async |tx, _| {
        record(tx, "m").await?;
        Err::<(), _>(sqlx::Error::RowNotFound)
    });
    failed.await.unwrap_err();
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

#[tokio::test]
async fn a_thousand_items_are_one_batch() {
    let world = World::new().await;
    let messages = (0..1_000).map(|id| (claim(&id.to_string()), id)).collect::<Vec<_>>();
    for expected in [Some(1_000), None] {
        let batch =
            deliver_each(&world.pool, messages.clone(), async |tx, items| record(tx, "m").await.map(|()| items.len()));
        assert_eq!(batch.await.unwrap().output, expected);
    }
    assert_eq!(world.claims().await, 1_000);
}

#[tokio::test]
async fn batches_in_opposite_order_do_not_deadlock() {
    let world = World::new().await;
    let mut batches = JoinSet::new();
    for round in 0..20 {
        let keys = (0..10).map(|id| 10 * (round / 2) + id);
        let keys = if round % 2 == 0 { ids(keys) } else { ids(keys.rev()) };
        let pool = world.pool.clone();
        batches.spawn(async move { import(&pool, keys).await });
    }
    let outputs = batches.join_all().await.into_iter().map(|batch| batch.unwrap().output);
    assert_eq!(outputs.flatten().collect::<Vec<_>>(), [10; 10]);
    assert_eq!((world.effects().await, world.claims().await), (100, 100));
}

#[tokio::test]
async fn sequence_numbers_apply_in_input_order() {
    let world = World::new().await;
    let changes = vec![(1, "a", 1), (2, "b", 5), (3, "a", 3), (4, "a", 2), (5, "b", 6)];
    let batch = apply(&world.pool, changes).await.unwrap();
    assert_eq!(batch.output, Some(vec![1, 2, 3, 5]));
    assert_eq!(batch.outcomes, [FRESH, FRESH, FRESH, Outcome::Stale, FRESH]);

    // A stale message leaves no claim, although the others of its batch do.
    let late = apply(&world.pool, vec![(6, "a", 3), (4, "a", 2), (5, "b", 6)]).await.unwrap();
    assert_eq!(late, Batch { output: None, outcomes: vec![Outcome::Stale, Outcome::Stale, Outcome::Duplicate] });
    assert_eq!(world.claims().await, 4);
    assert_eq!(world.effects().await, 1);
}

#[tokio::test]
async fn a_batch_may_have_a_single_key() {
    let world = World::with(beginning_with(crate::SET_LIMIT)).await;
    let before = settings(&world.pool).await;
    assert!(world.deliver("old").await.unwrap().is_processed());
    let batch = vec![(claim("old"), 1), (Claim::in_sequence("tests", "partition", 7).unwrap(), 2)];
    let result = deliver_each(&world.pool, batch, async |tx, items| -> sqlx::Result<_> {
        Ok((items, settings(&mut **tx).await))
    });
    assert_eq!(result.await.unwrap().output, Some((vec![2], before)));
}

#[idempotent(each = "tenant in tenants", sender = "{tenant}", sequence(entity = "{plan}", number = "version"))]
async fn roll_out(tx: &mut Transaction<'_, Db>, plan: &str, version: i64, tenants: Vec<u8>) -> sqlx::Result<usize> {
    record(tx, plan).await.map(|()| tenants.len())
}

#[tokio::test]
async fn the_sender_alone_can_separate_the_sequences_of_items() {
    let world = World::new().await;
    assert_eq!(roll_out(&world.pool, "free", 1, vec![1, 2]).await.unwrap().output, Some(2));
}

fn messages<const N: usize>(claims: [Claim; N]) -> Vec<(Claim, ())> {
    claims.map(|claim| (claim, ())).into()
}

#[tokio::test]
async fn an_error_names_its_item_without_the_attribute_too() {
    let world = World::new().await;
    let messages = messages([claim("a"), claim("b").sender("")]);
    let error = deliver_each(&world.pool, messages, async |tx, _| record(tx, "m").await).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::MissingKey { index: Some(1), .. }), "{error}");
}

#[tokio::test]
async fn a_stale_item_leaves_no_claim_beside_one_without_a_sequence() {
    let world = World::new().await;
    let send = async |messages| deliver_each(&world.pool, messages, async |tx, _| record(tx, "m").await).await;
    send(messages([claim("newer").sequence("order", 2)])).await.unwrap();
    let batch = send(messages([claim("older").sequence("order", 1), claim("plain")])).await.unwrap();
    assert_eq!((batch.outcomes, world.claims().await), (vec![Outcome::Stale, FRESH], 2));
}

#[tokio::test]
async fn a_fingerprint_is_refused_because_it_would_not_be_compared() {
    let world = World::new().await;
    assert_is_misuse(&world, &[Path::Each, Path::JoinEach], &claim("m").fingerprint(500), "`fingerprint`").await;
}
