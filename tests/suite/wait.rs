//! `wait`: how long a delivery waits for a concurrent one.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use idempotent_runtime::{Disposition, Error, Outcome, deliver, idempotent, join};
use sqlx::pool::PoolOptions;
use sqlx::{Pool, Transaction};
use tokio::time::sleep;

use crate::Db;
use crate::suite::batch::labels;
use crate::suite::harness::{World, beginning_with, claim, drop_after, record, settings};

#[idempotent(key = "{id}", wait = "0s", consumer = "tests.impatient")]
async fn impatient(tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<String> {
    Ok(settings(&mut **tx).await)
}

/// Holds the claims of `keys` on another pool, as another process would.
pub(crate) async fn hold(world: &World, keys: &[&str]) -> Transaction<'static, Db> {
    let mut holder = Pool::<Db>::connect(world.database.url()).await.unwrap().begin().await.unwrap();
    for key in keys {
        assert!(claim(key).insert(&mut holder).await.unwrap());
    }
    holder
}

#[tokio::test]
async fn a_short_wait_ends_before_the_default_and_leaves_no_setting() {
    let world = World::with(beginning_with(crate::SET_LIMIT).max_connections(1)).await;
    let before = settings(&world.pool).await;
    assert_eq!(impatient(&world.pool, "*/ m").await.unwrap(), Outcome::Processed(before.clone()));
    assert_eq!(impatient(&world.pool, "*/ m").await.unwrap(), Outcome::Duplicate);

    let _holder = hold(&world, &["m"]).await;
    for wait in [Duration::ZERO, Duration::from_millis(300)] {
        let start = Instant::now();
        let error = deliver(&world.pool, &claim("m").wait(wait), async |tx| record(tx, "m").await).await.unwrap_err();
        assert!(matches!(Error::find(&error), Some(Error::InProgress { .. })), "{error}");
        assert!((wait..Duration::from_secs(5)).contains(&start.elapsed()), "{:?}", start.elapsed());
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

/// If their waits added up, the last deliveries would still be waiting when the holder commits.
#[tokio::test]
async fn duplicates_of_a_held_message_give_up_together() {
    let world = World::new().await;
    let holder = hold(&world, &["m"]).await;
    let commit_later = tokio::spawn(async {
        sleep(Duration::from_secs(13)).await;
        holder.commit().await.unwrap();
    });
    for result in join_all((0..3).map(|_| world.deliver("m"))).await {
        assert_eq!(Disposition::of(&result.unwrap_err()), Disposition::Retry);
    }
    commit_later.abort();
}

/// If each made an attempt of its own, the last would answer long after its `wait`.
#[tokio::test]
async fn deliveries_whose_wait_has_passed_share_one_answer() {
    const DELIVERIES: usize = 200;
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);

    let options = PoolOptions::new().max_connections(1).before_acquire(|_, _| {
        ATTEMPTS.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { Ok(true) })
    });
    let world = World::with(options).await;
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
