//! A batch repeats what other transactions may have failed, but not for ever, and nothing else.

use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use idempotent_runtime::{Claim, Isolation};
use servers::{FrozenClock, log};
use sqlx::{AssertSqlSafe, Executor as _};
use tokio::sync::Notify;
use tokio::time::advance;

use crate::Db;
use crate::suite::harness::batches::{deliver_batch, reasons_for_not_sharing};
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, drop_after, record};

const IS_POSTGRES: bool = matches!(<Db as sqlx::Database>::NAME.as_bytes(), b"PostgreSQL");

/// Longer than a body may take before it counts as blocked.
const LOCK_WAIT: Duration = Duration::from_millis(200);

/// How often a message that runs alone is repeated after a deadlock. On PostgreSQL, the library can only suspect one.
const REPEATS: u32 = if IS_POSTGRES { 1 } else { 5 };

/// Leaves the transaction as a lost deadlock does: aborted on PostgreSQL, and rolled back on MySQL.
async fn lose_deadlock(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    let sql =
        if IS_POSTGRES { crate::raise("40P01", "lost") } else { format!("ROLLBACK; {}", crate::raise("1213", "lost")) };
    tx.execute(AssertSqlSafe(sql)).await.map(drop)
}

async fn wait_and_lose_deadlock(tx: &mut Tx<'_>) -> sqlx::Result<()> {
    advance(LOCK_WAIT).await;
    lose_deadlock(tx).await
}

/// Delivers one message whose first twenty runs do `fail`. Asserts that it fails, and returns the number of its runs.
async fn count_runs(world: &World, fail: impl AsyncFn(&mut Tx<'_>) -> sqlx::Result<()>) -> u32 {
    let runs = Cell::new(0);
    let batch = deliver_batch(&world.pool, [Ok(claim("m"))], async |tx, _| {
        if runs.replace(runs.get() + 1) < 20 { fail(tx).await } else { Ok(()) }
    });
    assert_eq!(labels(&Box::pin(batch).await.unwrap()), ["failed"]);
    runs.get()
}

/// Delivers two messages. The second one waits for a lock in as many runs as `conflicts` says.
async fn contend(world: &World, conflicts: u32) {
    let runs = Cell::new(0);
    let claims = (0..2).map(|id| Claim::new("tests", (conflicts, id)));
    let batch = deliver_batch(&world.pool, claims, async |tx, index| {
        if index == 1 && runs.replace(runs.get() + 1) < conflicts {
            advance(LOCK_WAIT).await;
        }
        record(tx, "m").await
    });
    assert_eq!(labels(&Box::pin(batch).await.unwrap()), ["processed"; 2]);
}

#[tokio::test]
async fn a_lone_message_that_keeps_losing_deadlocks_gets_the_error_in_the_end() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    assert_eq!(count_runs(&world, wait_and_lose_deadlock).await, 1 + REPEATS);
}

#[tokio::test]
async fn each_lone_message_has_its_own_repeats() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let runs = [Cell::new(0), Cell::new(0)];
    // Their levels keep the messages apart.
    let claims = [Ok(claim("a")), Ok(claim("b").isolation(Isolation::ReadCommitted))];
    let batch = deliver_batch(&world.pool, claims, async |tx, index| {
        let run = runs[index].replace(runs[index].get() + 1);
        if run < REPEATS { wait_and_lose_deadlock(tx).await } else { record(tx, "m").await }
    });
    assert_eq!(labels(&Box::pin(batch).await.unwrap()), ["processed"; 2]);
}

#[tokio::test]
async fn on_postgres_a_statement_that_fails_at_once_is_repeated_only_while_batches_contend() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    let fail_statement = async |tx: &mut Tx<'_>| tx.execute("SELECT * FROM missing").await.map(drop);
    assert_eq!(count_runs(&world, fail_statement).await, 1);
    contend(&world, 1).await;
    assert_eq!(count_runs(&world, fail_statement).await, if IS_POSTGRES { 2 } else { 1 });
}

#[tokio::test]
async fn a_lone_messages_own_error_is_never_repeated() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    for conflicts in [0, 1, 3] {
        contend(&world, conflicts).await;
        assert_eq!(count_runs(&world, async |_| Err(sqlx::Error::RowNotFound)).await, 1, "after {conflicts} conflicts");
    }
}

#[tokio::test]
async fn the_log_says_that_batches_conflict_once_taking_turns_has_not_helped() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    log::start();
    for (conflicts, events) in [(1, 0), (3, 1)] {
        contend(&world, conflicts).await;
        assert_eq!(reasons_for_not_sharing("conflicting"), events, "after {conflicts} conflicts: {}", log::text());
    }
}

#[tokio::test]
async fn a_lone_message_runs_again_although_a_stalled_batch_keeps_the_turn() {
    let world = World::new().await;
    let _clock = FrozenClock::start();
    log::start();
    contend(&world, 1).await;
    let has_turn = Notify::new();
    let stalled = deliver_batch(&world.pool, ["a", "b"].map(|key| Ok(claim(key))), async |_, _| -> sqlx::Result<()> {
        has_turn.notify_one();
        pending().await
    });
    let has_lost = Cell::new(false);
    let lone = async {
        has_turn.notified().await;
        let body = async |tx: &mut Tx<'_>, _| {
            if has_lost.replace(true) { record(tx, "m").await } else { lose_deadlock(tx).await }
        };
        deliver_batch(&world.pool, [Ok(claim("m"))], body).await
    };
    tokio::select! {
        results = Box::pin(stalled) => panic!("the batch ended: {results:?}"),
        results = Box::pin(lone) => assert_eq!(labels(&results.unwrap()), ["processed"]),
    }
    assert_eq!(reasons_for_not_sharing(""), 0, "{}", log::text());
}

/// Alone, it gets that statement's error in reply to its commit.
#[tokio::test]
async fn a_message_whose_abandoned_statement_fails_is_not_processed() {
    let world = World::new().await;
    let batch = deliver_batch(&world.pool, (0..3).map(|id| Claim::new("tests", id)), async |tx, index| {
        record(tx, "m").await?;
        while index == 1 && drop_after(1, tx.execute("SELECT * FROM missing")).await.is_some() {}
        Ok::<_, sqlx::Error>(())
    });
    let results = batch.await.unwrap();
    assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, true], "{results:?}");
    assert_eq!((world.effects().await, world.claims().await), (2, 2));
}
