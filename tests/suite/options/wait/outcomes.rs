//! `wait`: how long a delivery waits for a concurrent one.

use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use idempotent_runtime::{Error, Outcome, deliver, idempotent, join};
use servers::eventually;
use sqlx::Transaction;
use sqlx::error::DatabaseError;
use tokio::time::sleep;

use crate::Db;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::held_claims::{SLACK, assert_gives_up_after, hold};
use crate::suite::harness::results::labels;
use crate::suite::harness::{
    World, advance_clock, beginning_with, claim, counting_attempts, drop_after, record, settings,
};

#[idempotent(key = "{id}", wait = "0s", consumer = "tests.impatient")]
async fn impatient(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<String> {
    Ok(settings(&mut **tx).await)
}

#[tokio::test]
async fn a_short_wait_ends_before_the_default_and_leaves_no_setting() {
    let world = World::with(beginning_with(crate::SET_LIMIT).max_connections(1)).await;
    let before = settings(&world.pool).await;
    assert_eq!(impatient(&world.pool, "*/ m").await.unwrap(), Outcome::Processed(before.clone()));
    assert_eq!(impatient(&world.pool, "*/ m").await.unwrap(), Outcome::Duplicate);

    let _holder = hold(&world, &["m"]).await;
    for wait in [Duration::ZERO, Duration::from_millis(300)] {
        assert_gives_up_after(wait, deliver(&world.pool, &claim("m").wait(wait), async |tx| record(tx, "m").await))
            .await;
        assert_eq!(settings(&world.pool).await, before);
    }
    for polls in 1..10 {
        let claim = claim("m").wait(Duration::ZERO);
        let _ = drop_after(polls, deliver(&world.pool, &claim, async |tx| record(tx, "m").await)).await;
        assert_eq!(settings(&world.pool).await, before, "after {polls} polls");
    }
}

#[tokio::test]
async fn a_long_wait_outlasts_the_default() {
    let world = World::new().await;
    let holder = hold(&world, &["m"]).await;
    let claim = claim("m").wait(Duration::MAX);
    let (outcome, ()) = tokio::join!(deliver(&world.pool, &claim, async |tx| record(tx, "m").await), async {
        sleep(Duration::from_millis(5500)).await;
        holder.commit().await.unwrap();
    });
    assert_eq!(outcome.unwrap(), Outcome::Duplicate);
}

#[tokio::test]
async fn a_delivery_runs_once_the_holder_rolls_back() {
    let world = World::new().await;
    let holder = hold(&world, &["m"]).await;
    let claim = claim("m").wait(Duration::MAX);
    let mut delivery = Box::pin(deliver(&world.pool, &claim, async |tx| record(tx, "m").await));
    tokio::time::timeout(Duration::from_millis(500), &mut delivery).await.expect_err("the delivery should wait");
    holder.rollback().await.unwrap();
    assert_eq!(delivery.await.unwrap(), Outcome::Processed(()));
    assert_eq!((world.effects().await, world.claims().await), (1, 1));
}

/// If the second had a wait of its own after the first has given up, it would see the holder commit.
#[tokio::test]
async fn duplicates_of_a_held_message_give_up_together() {
    let world = World::new().await;
    let holder = hold(&world, &["m"]).await;
    let start = Instant::now();
    let mut deliveries: FuturesUnordered<_> = (0..3).map(|_| world.deliver("m")).collect();
    let mut results = vec![deliveries.next().await.unwrap()];
    assert!(start.elapsed() >= Duration::from_millis(4900), "{:?}", start.elapsed());

    let commit_later = tokio::spawn(async {
        sleep(SLACK).await;
        holder.commit().await.unwrap();
    });
    results.extend(deliveries.collect::<Vec<_>>().await);
    commit_later.abort();
    for result in results {
        let error = result.unwrap_err();
        // Without a `wait` of its own, a delivery on SQLite passes on `SQLITE_BUSY`.
        let is_busy = error.as_database_error().and_then(DatabaseError::code).is_some_and(|code| code == "5");
        assert!(is_busy || matches!(Error::find(&error), Some(Error::InProgress { .. })), "{error}");
    }
}

/// If each made an attempt of its own, the last would answer long after its `wait`.
#[tokio::test]
async fn deliveries_whose_wait_has_passed_share_one_answer() {
    const DELIVERIES: usize = 200;
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);

    let world = World::with(counting_attempts(&ATTEMPTS).max_connections(1)).await;
    let same_key = |_| claim("m");
    let same_entity = |number: usize| claim(&number.to_string()).sequence("ledger", number + 1);
    let mut holder = hold(&world, &["m"]).await;
    join(&mut holder, &claim("first").sequence("ledger", 0), async |tx| record(tx, "first").await).await.unwrap();

    for message in [same_key, same_entity] {
        for wait in [Duration::ZERO, Duration::from_millis(50)] {
            ATTEMPTS.store(0, Ordering::Relaxed);
            let claims: Vec<_> = (0..DELIVERIES).map(|number| message(number).wait(wait)).collect();
            let deliveries = claims.iter().map(|claim| deliver(&world.pool, claim, async |tx| record(tx, "m").await));
            assert_eq!(labels(&join_all(deliveries).await), ["InProgress"; DELIVERIES]);
            assert!(ATTEMPTS.load(Ordering::Relaxed) < DELIVERIES / 2, "{ATTEMPTS:?} attempts with {wait:?}");
        }
    }

    holder.rollback().await.unwrap();
    let outcome = deliver(&world.pool, &claim("m").wait(Duration::ZERO), async |tx| record(tx, "m").await).await;
    assert_eq!(outcome.unwrap(), Outcome::Processed(()));
}

#[tokio::test]
async fn a_batch_waits_for_the_holder_of_one_of_its_messages() {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);
    let world = World::with(counting_attempts(&ATTEMPTS).max_connections(1)).await;
    ATTEMPTS.store(0, Ordering::Relaxed);
    let holder = hold(&world, &["held"]).await;
    let claims = ["held", "new"].map(|key| Ok(claim(key).wait(Duration::MAX)));
    let mut batch = Box::pin(deliver_batch(&world.pool, claims, async |tx, _| record(tx, "m").await));
    // A batch that did not wait would give up after two attempts: the group's, and that of the message alone.
    tokio::select! {
        results = &mut batch => panic!("the batch did not wait: {results:?}"),
        () = eventually("the batch has tried twice", async || ATTEMPTS.load(Ordering::Relaxed) > 2) => {}
    }
    holder.commit().await.unwrap();
    assert_eq!(labels(&batch.await.unwrap()), ["duplicate", "processed"]);
}

/// Each of two holders in a row takes 30 seconds, which together is more than the last delivery's `wait`.
#[tokio::test]
async fn the_wait_starts_again_when_a_queued_delivery_takes_over() {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);
    let world = World::new().await;
    let options = counting_attempts(&ATTEMPTS).max_connections(2).acquire_timeout(Duration::from_mins(1));
    let pool = options.connect_lazy(world.database.url()).unwrap();
    let (attempts, claim) = (|| ATTEMPTS.load(Ordering::Relaxed), claim("m").wait(Duration::from_secs(55)));
    let last_has_returned = Cell::new(false);

    let holder = hold(&world, &["m"]).await;
    let first = async {
        eventually("the second delivery waits", async || attempts() > 0).await;
        advance_clock(Duration::from_secs(30)).await;
        holder.rollback().await.unwrap();
    };
    let second = deliver(&pool, &claim, async |tx| {
        advance_clock(Duration::from_secs(30)).await;
        let before = attempts();
        eventually("the last delivery tries again", async || last_has_returned.get() || attempts() > before + 1).await;
        record(tx, "m").await
    });
    let last = deliver(&pool, &claim, async |tx| record(tx, "m").await).inspect(|_| last_has_returned.set(true));
    let ((), second, last) = tokio::join!(biased; first, Box::pin(second), Box::pin(last));
    assert_eq!(labels(&[second, last]), ["processed", "duplicate"]);
}
