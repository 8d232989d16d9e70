//! `wait`: the moment at which a delivery gives up. The tests move the clock there themselves.

use std::assert_matches;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use idempotent_runtime::{Claim, Error, deliver, deliver_each, idempotent, join_each};
use servers::FrozenClock;
use sqlx::pool::PoolOptions;
use sqlx::{Database as _, Executor as _, Pool, Transaction};
use tokio::sync::Notify;
use tokio::time::{Instant, advance, pause, resume};

use crate::Db;
use crate::suite::harness::batches::each_result;
use crate::suite::harness::held_claims::hold;
use crate::suite::harness::paths::PATHS;
use crate::suite::harness::{Tx, World, advance_clock, claim, claim_for, claim_in, counting_attempts};

/// Delivers the message `held`.
type Call = fn(&Pool<Db>) -> LocalBoxFuture<'_, sqlx::Result<()>>;

#[idempotent(key = "{id}", wait = "0s")]
async fn wait_not(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", wait = "1250ms")]
async fn wait_millis(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", wait = "8s", batch(name = "all_wait_seconds", over = "id"))]
async fn wait_seconds(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}")]
async fn wait_by_default(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[idempotent(key = "{id}", wait = "8s", join)]
async fn wait_joined(_tx: &mut Transaction<'_, Db>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

/// Holds the message `held` for each of the handlers, and for the consumer `tests`.
async fn hold_for_all(world: &World) -> Tx<'static> {
    let mut holder = hold(world, &["held"]).await;
    for consumer in
        ["tests.wait_not", "tests.wait_millis", "tests.wait_seconds", "tests.wait_by_default", "tests.wait_joined"]
    {
        assert!(claim_in(&mut holder, &Claim::new(consumer, "held").unwrap()).await.unwrap());
    }
    holder
}

/// The shortest `wait` that these messages set is seven seconds.
fn mixed_waits() -> Vec<(Claim, ())> {
    let waiting = |key, seconds| (claim(key).wait(Duration::from_secs(seconds)), ());
    vec![(claim("a"), ()), waiting("held", 9), waiting("b", 7), waiting("c", 8)]
}

#[track_caller]
fn assert_is_in_progress<T: Debug>(result: sqlx::Result<T>) {
    let error = result.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::InProgress { .. }), "{error}");
}

/// Counts the attempts of a call. The first takes no time, and the second comes exactly `millis` later.
async fn attempts(millis: u64, world: &World, call: Call) -> usize {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);
    let released = Arc::new(Notify::new());
    let on_release = Arc::clone(&released);
    let options = counting_attempts(&ATTEMPTS).max_connections(1).after_release(move |_, _| {
        on_release.notify_one();
        Box::pin(async { Ok(true) })
    });
    let pool = options.connect_lazy(world.database.url()).unwrap();

    let _clock = FrozenClock::start();
    let move_clock = async {
        released.notified().await;
        advance(Duration::from_millis(millis)).await;
        // Each later attempt follows a pause of less than a second.
        loop {
            released.notified().await;
            advance(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        // The call must begin its pause before the clock moves.
        biased;
        result = call(&pool) => assert_is_in_progress(result),
        () = move_clock => {}
    }
    resume();
    ATTEMPTS.swap(0, Ordering::Relaxed)
}

#[tokio::test]
async fn a_call_on_a_pool_tries_until_its_wait_has_passed() {
    let mut table: Vec<(u64, Call)> = vec![
        (1_250, |pool| Box::pin(async { wait_millis(pool, "held").await.map(drop) })),
        (8_000, |pool| Box::pin(async { each_result(all_wait_seconds(pool, &["held"]).await)?.remove(0).map(drop) })),
        (7_000, |pool| Box::pin(async { deliver_each(pool, mixed_waits(), async |_, _| Ok(())).await.map(drop) })),
    ];
    // SQLite's default is the connection's `busy_timeout`.
    if Db::NAME != "SQLite" {
        table.push((5_000, |pool| Box::pin(async { wait_by_default(pool, "held").await.map(drop) })));
    }
    let world = World::new().await;
    let _holder = hold_for_all(&world).await;
    assert_eq!(attempts(1_000, &world, |pool| Box::pin(async { wait_not(pool, "held").await.map(drop) })).await, 1);
    for (wait, call) in table {
        assert_eq!(attempts(wait, &world, call).await, 2, "it should give up at {wait} ms");
        assert_eq!(attempts(wait - 1, &world, call).await, 3, "it should try again just before {wait} ms");
    }
}

#[tokio::test]
async fn a_joined_call_tries_until_its_wait_has_passed_except_on_sqlite() {
    type JoinedCall = for<'t> fn(&'t mut Tx<'static>) -> LocalBoxFuture<'t, sqlx::Result<()>>;
    async fn join_all(tx: &mut Tx<'_>, messages: Vec<(Claim, ())>) -> sqlx::Result<()> {
        join_each(tx, messages, async |_, _| Ok(())).await.map(drop)
    }
    let table: [(u64, JoinedCall); 3] = [
        (8_000, |tx| Box::pin(async { wait_joined(tx, "held").await.map(drop) })),
        (7_000, |tx| Box::pin(join_all(tx, mixed_waits()))),
        (5_000, |tx| Box::pin(join_all(tx, vec![(claim("held"), ())]))),
    ];
    let world = World::new().await;
    let _holder = hold_for_all(&world).await;
    let mut tx = world.pool.begin().await.unwrap();
    for (wait, call) in table {
        if Db::NAME == "SQLite" {
            tx.execute("PRAGMA busy_timeout = 1").await.unwrap();
            let error = call(&mut tx).await.unwrap_err();
            assert_eq!(error.as_database_error().unwrap().code().as_deref(), Some("5"), "{error}");
            continue;
        }

        let start = Instant::now();
        let (result, ()) = tokio::join!(biased; call(&mut tx), advance_clock(Duration::from_millis(wait - 100)));
        assert_is_in_progress(result);
        let wait = Duration::from_millis(wait);
        assert!(start.elapsed() >= wait, "{:?} instead of {wait:?}", start.elapsed());

        let _clock = FrozenClock::start();
        let start = Instant::now();
        let (result, ()) = tokio::join!(biased; call(&mut tx), advance(wait));
        assert_eq!(start.elapsed(), wait);
        assert_is_in_progress(result);
        resume();
    }
}

#[tokio::test]
async fn the_time_in_a_queue_is_limited_to_the_wait_plus_the_acquire_timeout() {
    let world = World::with(PoolOptions::new().max_connections(1).acquire_timeout(Duration::from_secs(100))).await;
    let _only_connection = world.pool.acquire().await.unwrap();
    let claim = claim("m").wait(Duration::from_secs(7));
    let delivery = || Box::pin(deliver(&world.pool, &claim, async |_| Ok(())));
    // It is never polled again, so it stays at the head of the queue.
    let mut first = delivery();
    assert!(first.as_mut().now_or_never().is_none());

    pause();
    let start = Instant::now();
    assert_is_in_progress(delivery().await);
    assert_eq!(start.elapsed().as_secs(), 107);
}

/// A delivery that is not queued behind the first goes on to wait for a connection.
#[tokio::test]
async fn only_deliveries_of_one_message_or_entity_share_a_queue() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let _only_connection = world.pool.acquire().await.unwrap();
    let keyed = |[consumer, sender, key]: [&'static str; 3]| Claim::new(consumer, key).unwrap().sender(sender);
    let sequenced =
        |[consumer, sender, entity]: [&'static str; 3]| claim_for(consumer, "m").sender(sender).sequence(entity, 1);
    pause();
    for message in [keyed, sequenced] {
        let delivery = async |parts| deliver(&world.pool, &message(parts), async |_| Ok(())).await;
        let mut first = Box::pin(delivery(["a", "a", "a"]));
        assert!(first.as_mut().now_or_never().is_none());
        assert_is_in_progress(delivery(["a", "a", "a"]).await);
        for other in [["b", "a", "a"], ["a", "b", "a"], ["a", "a", "b"]] {
            let result = delivery(other).await;
            assert_matches!(result, Err(sqlx::Error::PoolTimedOut), "{other:?}: {result:?}");
        }
    }
}

#[tokio::test]
async fn the_longest_wait_is_valid_on_every_path() {
    let world = World::new().await;
    for path in PATHS {
        let id = format!("{path:?}");
        assert_eq!(path.deliver(&world, &claim(&id).sequence(&id, 1).wait(Duration::MAX)).await, "processed", "{id}");
    }
}
