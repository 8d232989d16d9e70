//! `batch`: many messages share a transaction, and each gets its own result.

use std::assert_matches;
use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;

use idempotent_runtime::{Claim, Disposition, Error, Outcome, Ties, idempotent, is_transient};
use servers::FrozenClock;
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, Transaction};

use crate::Db;
use crate::suite::harness::batches::{deliver_batch, each_result, replay_batch};
use crate::suite::harness::results::labels;
use crate::suite::harness::{After, WEEK, World, claim, drop_after, random, record};

#[derive(Clone, Copy, Debug)]
enum Act {
    Succeed,
    ReturnError,
    FailStatement,
    Ignore(&'static str),
}

impl Act {
    async fn run(self, tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
        record(tx, id).await?;
        match self {
            Self::Succeed => Ok(()),
            Self::ReturnError => Err(sqlx::Error::RowNotFound),
            Self::FailStatement => tx.execute("SELECT * FROM missing").await.map(drop),
            Self::Ignore(statement) => {
                let _ = tx.execute(statement).await;
                Ok(())
            }
        }
    }
}

#[idempotent(key = "{message.0}", batch(name = "act_on_all", over = "message"))]
async fn act_on(tx: &mut Transaction<'_, Db>, message: &(&str, Act)) -> sqlx::Result<()> {
    message.1.run(tx, message.0).await
}

#[idempotent(
    key = "{payment.0}",
    fingerprint = "{payment.1}",
    replay,
    batch(name = "pay_all", over = "payment"),
    allow(replay_without_sender)
)]
async fn pay_one(tx: &mut Transaction<'_, Db>, payment: &(&str, usize)) -> sqlx::Result<String> {
    record(tx, "payment").await.map(|()| "'".repeat(payment.1))
}

#[tokio::test]
async fn each_message_gets_its_own_result() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    act_on(&world.pool, &("old", Act::Succeed)).await.unwrap();
    let messages = [
        ("old", Act::Succeed),
        ("a", Act::Succeed),
        ("b", Act::ReturnError),
        (" ", Act::Succeed),
        ("a", Act::Succeed),
        ("c", Act::FailStatement),
        ("b", Act::Succeed),
    ];
    let pool = world.pool.clone();
    let results = tokio::spawn(async move { each_result(act_on_all(&pool, &messages).await) }).await.unwrap().unwrap();
    assert_eq!(
        labels(&results),
        ["duplicate", "processed", "failed", "MissingKey", "duplicate", "failed", "processed"]
    );
    assert_eq!((world.effects().await, world.claims().await), (3, 3));
    assert!(each_result(act_on_all(&world.pool, &[]).await).unwrap().is_empty());
    world.assert_pool_is_healthy("after a batch").await;
}

#[tokio::test]
async fn the_messages_share_one_commit() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let claims = (0..5).map(|id| Claim::new("tests", id));
    let results = deliver_batch(&world.pool, claims, async |tx, _| {
        assert_eq!(world.effects().await, 0);
        record(tx, "m").await
    });
    assert_eq!(labels(&results.await.unwrap()), ["processed"; 5]);
    assert_eq!(world.effects().await, 5);
}

#[tokio::test]
async fn fingerprints_and_replay_apply_to_each_message() {
    let world = World::new().await;
    pay_one(&world.pool, &("old", 1)).await.unwrap();
    let payments =
        [("old", 1), ("old", 2), ("n'e\\w", 3), ("n'e\\w", 3), ("n'e\\w", 4), ("large", 2 << 20), ("last", 5)];
    let results = each_result(pay_all(&world.pool, &payments).await).unwrap();
    assert_eq!(
        labels(&results),
        [
            "replayed",
            "FingerprintMismatch",
            "processed",
            "replayed",
            "FingerprintMismatch",
            "ValueTooLarge",
            "processed"
        ]
    );
    let lengths: Vec<_> = results.into_iter().flatten().map(|outcome| outcome.value().unwrap().len()).collect();
    assert_eq!(lengths, [1, 3, 3, 5]);
    assert_eq!(world.effects().await, 3);
}

#[tokio::test]
async fn a_stored_value_is_replayed_without_a_fingerprint_too() {
    let world = World::new().await;
    for expected in [Outcome::Processed, Outcome::Replayed] {
        let claims = ["a", "b"].map(|key| Ok(claim(key)));
        let results = replay_batch(&world.pool, claims, async |_, index| Ok::<_, sqlx::Error>(index)).await.unwrap();
        assert_eq!(results.into_iter().map(Result::unwrap).collect::<Vec<_>>(), [0, 1].map(expected));
    }
}

#[tokio::test]
async fn a_rejected_message_fails_alone() {
    let world = World::new().await;
    let claims = [
        Ok(claim("a")),
        Ok(claim("b").retention(WEEK).occurred_at(SystemTime::UNIX_EPOCH)),
        Claim::new("tests", ""),
        Ok(claim("c")),
    ];
    let results = deliver_batch(&world.pool, claims, async |tx, _| record(tx, "m").await).await.unwrap();
    assert_eq!(labels(&results), ["processed", "Expired", "MissingKey", "processed"]);
    let error = results[1].as_ref().unwrap_err();
    assert_matches!(Error::find(error), Some(Error::Expired { index: Some(1), .. }), "{error}");
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}

#[tokio::test]
async fn an_ignored_error_is_blamed_on_the_message_that_ignored_it() {
    for (statement, after) in crate::STATEMENTS.iter().filter(|(_, after)| *after != After::Committed) {
        let world = World::new().await;
        let messages = [("a", Act::Succeed), ("b", Act::Ignore(statement)), ("c", Act::Succeed), ("d", Act::Succeed)];
        let results = each_result(act_on_all(&world.pool, &messages).await).unwrap();
        let (label, kept) = if *after == After::Lost { ("TransactionLost", 3) } else { ("processed", 4) };
        assert_eq!(labels(&results), ["processed", label, "processed", "processed"], "{statement}");
        assert_eq!((world.effects().await, world.claims().await), (kept, kept), "{statement}");
    }
}

#[tokio::test]
async fn a_handler_that_ends_the_transaction_never_silently_loses_or_doubles_another_message() {
    for statement in ["COMMIT", "ROLLBACK"] {
        let world = World::new().await;
        let messages = [("a", Act::Succeed), ("b", Act::Ignore(statement)), ("c", Act::Succeed)];
        let results = each_result(act_on_all(&world.pool, &messages).await).unwrap();
        assert!(results[1].is_err(), "{statement}");
        for ((id, _), result) in messages.into_iter().zip(results) {
            let disposition = result.as_ref().err().map(|error| Disposition::of(error));
            if disposition == Some(Disposition::Retry) {
                act_on(&world.pool, &(id, Act::Succeed)).await.unwrap();
            }
            let effects = world.number(&format!("SELECT count(*) FROM effects WHERE id = '{id}'")).await;
            assert!(
                effects == 1 || (effects == 0 && disposition == Some(Disposition::DeadLetter)),
                "{statement}, {id}: {result:?}"
            );
        }
    }
}

#[tokio::test]
async fn work_stays_linear_however_many_messages_fail() {
    const MESSAGES: usize = 96;
    let world = World::new().await;
    // On a server, a body that takes 100 ms counts as blocked, and its whole group runs again.
    let _clock = FrozenClock::start();
    for failure in [Act::ReturnError, Act::FailStatement] {
        for period in [1, 2, 7, MESSAGES] {
            let runs = AtomicUsize::new(0);
            let fails = |index: usize| (index + 1).is_multiple_of(period);
            let claims = (0..MESSAGES).map(|id| Claim::new("tests", format!("{failure:?}/{period}/{id}")));
            let results = deliver_batch(&world.pool, claims, async |tx, index| {
                runs.fetch_add(1, Ordering::Relaxed);
                if fails(index) { failure } else { Act::Succeed }.run(tx, "m").await
            });
            for (index, result) in results.await.unwrap().iter().enumerate() {
                assert_eq!(result.is_err(), fails(index), "{index}: {result:?}");
            }
            assert!(runs.into_inner() <= 3 * MESSAGES, "{failure:?}, every {period}");
        }
    }
    assert_eq!(world.effects().await, world.claims().await);
}

#[tokio::test]
async fn a_database_failure_fails_the_whole_call() {
    let world = World::new().await;
    world.run("DROP TABLE processed_messages").await;
    let error = each_result(act_on_all(&world.pool, &[("a", Act::Succeed), ("b", Act::Succeed)]).await).unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
}

#[tokio::test]
async fn a_cancelled_batch_can_be_redelivered() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    for polls in 1..40 {
        let ids = ["a", "b", "c"].map(|id| format!("{id}{polls}"));
        let messages = [(&*ids[0], Act::Succeed), (&*ids[1], Act::ReturnError), (&*ids[2], Act::Succeed)];
        let _ = drop_after(polls, act_on_all(&world.pool, &messages)).await;
        each_result(act_on_all(&world.pool, &messages).await).unwrap();
    }
    assert_eq!((world.effects().await, world.claims().await), (78, 78));
}

/// The model delivers the messages one by one, and holds back an entity after its first failure.
#[tokio::test]
async fn sequences_with_failures_match_a_model() {
    let (world, mut random) = (World::new().await, random());
    let mut effects = 0;
    for round in 0..30 {
        let ties = if random.bool() { Ties::Run } else { Ties::Skip };
        let (mut claimed, mut last) = (HashSet::new(), HashMap::new());
        for _ in 0..3 {
            let messages: Vec<_> =
                (0..8).map(|_| (random.u8(..12), random.u8(..4), random.i64(0..6), random.u8(..6) == 0)).collect();
            let mut held_back = HashSet::new();
            let mut expected = Vec::new();
            for &(key, entity, number, fails) in &messages {
                let is_late = |last: &i64| number < *last || (number == *last && ties == Ties::Skip);
                expected.push(if held_back.contains(&entity) {
                    "PredecessorFailed"
                } else if claimed.contains(&key) {
                    "duplicate"
                } else if last.get(&entity).is_some_and(is_late) {
                    "stale"
                } else if fails {
                    held_back.insert(entity);
                    "failed"
                } else {
                    claimed.insert(key);
                    last.insert(entity, number);
                    effects += 1;
                    "processed"
                });
            }

            let claims = messages.iter().map(|(key, entity, number, _)| {
                Ok(Claim::new("tests", key)?.sender(round).sequence(entity, number).ties(ties))
            });
            let results = deliver_batch(&world.pool, claims, async |tx, index| {
                if messages[index].3 { Act::FailStatement } else { Act::Succeed }.run(tx, "m").await
            });
            assert_eq!(labels(&results.await.unwrap()), expected, "{ties:?}: {messages:?}");
        }
    }
    assert_eq!((world.effects().await, world.claims().await), (effects, effects));
}

#[tokio::test]
async fn a_database_failure_does_not_hide_an_early_commit() {
    let world = World::new().await;
    // After the first failure, the next messages run alone.
    let results = deliver_batch(&world.pool, (0..4).map(|id| Claim::new("tests", id)), async |tx, index| {
        if index == 0 {
            return Err(sqlx::Error::RowNotFound);
        }
        drop(world.pool.close());
        tx.execute("COMMIT").await.map(drop)
    });
    let results = results.await.unwrap();
    assert_eq!(labels(&results), ["failed", "TransactionLost", "failed", "failed"]);
    let error = results[3].as_ref().unwrap_err();
    assert_eq!((Disposition::of(error), is_transient(error)), (Disposition::Retry, false), "{error}");
}

#[idempotent(key = "{id}", batch(name = "hold_buffers", over = "id"))]
async fn hold_buffer(tx: &mut Transaction<'_, Db>, id: &u8) -> sqlx::Result<u8> {
    #[expect(clippy::large_stack_arrays, reason = "the test needs a large future")]
    let buffer = [*id; 128 * 1024];
    record(tx, "m").await?;
    Ok(std::hint::black_box(&buffer)[0])
}

/// A debug build copies a future on the stack once for each function that it passes through.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_large_body_fits_the_stack_of_a_worker() {
    let world = World::new().await;
    let pool = world.pool.clone();
    let results = tokio::spawn(async move { each_result(hold_buffers(&pool, &[1, 2]).await) }).await.unwrap();
    assert_eq!(labels(&results.unwrap()), ["processed"; 2]);
}
