//! `batch`, `join` and `isolation` beside other writers.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Disposition, Error, Isolation, Outcome, deliver, deliver_each, join};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Executor as _};
use tokio::sync::Barrier;

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::held_claims::{assert_gives_up_after, hold};
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, record};

async fn world_with_accounts() -> World {
    let world = World::new().await;
    world.run("CREATE TABLE accounts (id int PRIMARY KEY, cents int)").await;
    world.run("INSERT INTO accounts VALUES (1, 0), (2, 0)").await;
    world
}

async fn credit(tx: &mut Tx<'_>, account: u8) -> sqlx::Result<()> {
    tx.execute(AssertSqlSafe(format!("UPDATE accounts SET cents = cents + 1 WHERE id = {account}"))).await.map(drop)
}

#[tokio::test]
async fn a_held_claim_fails_only_its_message_in_a_batch() {
    let world = World::new().await;
    let _holder = hold(&world, &["b"]).await;
    let claims = ["a", "b", "c", "d"].map(|key| Ok(claim(key).wait(Duration::from_millis(100))));
    let results = deliver_batch(&world.pool, claims, async |tx, _| record(tx, "m").await).await.unwrap();
    assert_eq!(labels(&results), ["processed", "InProgress", "processed", "processed"]);
}

#[tokio::test]
async fn batches_that_deadlock_both_succeed() {
    let world = world_with_accounts().await;
    let (both_hold_a_row, runs) = (Barrier::new(2), AtomicUsize::new(0));
    let run = async |accounts: [u8; 2]| {
        let claims = accounts.map(|account| Claim::new("tests", (accounts[0], account)));
        let results = deliver_batch(&world.pool, claims, async |tx, index| -> sqlx::Result<()> {
            credit(tx, accounts[index]).await?;
            if runs.fetch_add(1, Ordering::Relaxed) < 2 {
                both_hold_a_row.wait().await;
            }
            Ok(())
        });
        assert_eq!(labels(&results.await.unwrap()), ["processed"; 2]);
    };
    tokio::join!(run([1, 2]), run([2, 1]));
    assert_eq!(world.number("SELECT count(*) FROM accounts WHERE cents = 2").await, 2);
}

#[tokio::test]
async fn a_join_that_gives_up_waiting_leaves_the_transaction_usable() {
    let world = World::new().await;
    let _holder = hold(&world, &["m"]).await;
    let mut tx = world.pool.begin().await.unwrap();
    record(&mut tx, "caller").await.unwrap();
    let wait = Duration::from_millis(100);
    assert_gives_up_after(wait, join(&mut tx, &claim("m").wait(wait), async |tx| record(tx, "m").await)).await;
    tx.commit().await.unwrap();
    assert_eq!(world.effects().await, 1);
}

#[tokio::test]
async fn a_join_that_loses_a_deadlock_keeps_the_callers_work_or_says_that_it_is_lost() {
    let world = world_with_accounts().await;
    let both_hold_a_row = Barrier::new(2);
    let run = async |first: u8, second: u8| {
        let mut tx = world.pool.begin().await.unwrap();
        record(&mut tx, "caller").await.unwrap();
        let result = join(&mut tx, &claim(&first.to_string()), async |tx| {
            credit(tx, first).await?;
            both_hold_a_row.wait().await;
            credit(tx, second).await
        })
        .await;
        tx.commit().await.unwrap();
        i64::from(result.is_err_and(|error| matches!(Error::find(&error), Some(Error::TransactionLost { .. }))))
    };
    let lost = tokio::join!(run(1, 2), run(2, 1));
    assert_eq!((world.effects().await, world.claims().await), (2 - lost.0 - lost.1, 1));
}

#[tokio::test]
async fn a_join_never_acknowledges_other_content_that_was_committed_after_its_snapshot() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.unwrap();
    tx.execute("SELECT * FROM effects").await.unwrap();
    deliver(&world.pool, &claim("m").fingerprint(100), async |tx| record(tx, "m").await).await.unwrap();
    let error = join(&mut tx, &claim("m").fingerprint(900), async |tx| record(tx, "m").await).await.unwrap_err();
    // With `innodb_snapshot_isolation`, MariaDB ends the transaction instead.
    assert_matches!(
        Error::find(&error),
        Some(Error::FingerprintMismatch { .. } | Error::TransactionLost { .. }),
        "{error}"
    );
}

#[tokio::test]
async fn isolation_applies_to_one_delivery() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let sees_later_commits = async |claim: Claim| {
        let outcome = deliver(&world.pool, &claim, async |tx| -> sqlx::Result<bool> {
            let before = tx.fetch_all("SELECT * FROM effects").await?.len();
            world.run("INSERT INTO effects VALUES ('other')").await;
            Ok(tx.fetch_all("SELECT * FROM effects").await?.len() > before)
        });
        outcome.await.unwrap().value()
    };
    let default = sees_later_commits(claim("default")).await;
    for (level, expected) in [(Isolation::ReadCommitted, true), (Isolation::RepeatableRead, false)] {
        let name = format!("{level:?}");
        let keyless = Claim::in_sequence("tests", &name, 1).unwrap();
        assert_eq!(sees_later_commits(keyless.isolation(level)).await, Some(expected), "{name}");
        assert_eq!(sees_later_commits(claim(&name).isolation(level)).await, Some(expected), "{name}");
        assert_eq!(sees_later_commits(claim(&name).isolation(level)).await, None, "{name}");
        assert_eq!(sees_later_commits(claim(&format!("after {name}"))).await, default, "{name}");
    }
}

#[tokio::test]
async fn serializable_prevents_write_skew() {
    let world = World::new().await;
    let both_have_read = Barrier::new(2);
    let run = async |key: &str| {
        deliver(&world.pool, &claim(key).isolation(Isolation::Serializable), async |tx| {
            tx.execute("SELECT * FROM effects").await?;
            both_have_read.wait().await;
            record(tx, key).await
        })
        .await
    };
    let results = tokio::join!(run("a"), run("b"));
    assert_eq!((world.effects().await, world.claims().await), (1, 1), "{results:?}");
}

#[tokio::test]
async fn a_claim_that_the_table_rejects_fails_only_its_message() {
    let world = World::new().await;
    world.run("ALTER TABLE processed_messages ADD CONSTRAINT known CHECK (sender <> 'unknown')").await;
    let claims = ["a", "unknown", "b"].map(|sender| Ok(claim("m").sender(sender)));
    let results = deliver_batch(&world.pool, claims, async |tx, _| record(tx, "m").await).await.unwrap();
    assert_eq!(labels(&results), ["processed", "failed", "processed"]);

    let messages = ["c", "unknown"].map(|sender| (claim("m").sender(sender), ())).into();
    let error = deliver_each(&world.pool, messages, async |tx, _| record(tx, "m").await).await.unwrap_err();
    assert_eq!(Disposition::of(&error), Disposition::DeadLetter, "{error}");
}

#[tokio::test]
async fn a_duplicate_among_several_messages_does_not_wait_for_its_entity() {
    let world = World::new().await;
    let version = |key, number| claim(key).sequence("order", number).wait(Duration::ZERO);
    deliver(&world.pool, &version("old", 1), async |tx| record(tx, "old").await).await.unwrap();
    let mut holder = world.pool.begin().await.unwrap();
    join(&mut holder, &version("running", 2), async |tx| record(tx, "running").await).await.unwrap();

    let messages = vec![(version("old", 1), ()), (claim("new"), ())];
    let batch = deliver_each(&world.pool, messages, async |tx, _| record(tx, "new").await).await.unwrap();
    assert_eq!(batch.outcomes, [Outcome::Duplicate, Outcome::Processed(())]);
}

#[tokio::test]
async fn calls_that_begin_with_the_same_message_are_blocked_only_by_their_own() {
    let world = World::new().await;
    let _holder = hold(&world, &["held"]).await;
    let calls = ["held", "held", "free"].map(async |second| {
        let messages = ["first", second].map(|key| (claim(key).wait(Duration::ZERO), ())).into();
        deliver_each(&world.pool, messages, async |tx, _| record(tx, "m").await).await.map(|batch| batch.outcomes[1])
    });
    assert_eq!(labels(&join_all(calls).await), ["InProgress", "InProgress", "processed"]);
}
