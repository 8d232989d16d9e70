//! The page's consumer. It is compiled once for each database, whose module has the outages.

use std::cell::{Cell, RefCell};
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::{env, io};

use futures_util::future::try_join_all;
use idempotent_runtime::{Outcome, dead_letter, migrate};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use servers::{eventually, log};
use sqlx::{AssertSqlSafe, Executor as _};
use tokio::process::Command;

use super::{Db, new_database};
use crate::errors::queue::{Body, Message, Queue};

include_page!("errors.0");

type PgPool = sqlx::Pool<Db>;

pub(super) const MAX_ATTEMPTS: u32 = 3;
const PAUSE: Duration = Duration::from_millis(10);
/// Only a call that hangs reaches this, through [`skip`].
const TIMEOUT: Duration = Duration::from_secs(30);

thread_local! {
    /// One for each body that has hung. It can be upgraded until that body is dropped.
    static HUNG_BODIES: RefCell<Vec<Weak<()>>> = const { RefCell::new(Vec::new()) };
    /// Asks the test to drop the consumer, as the end of its process would.
    static HAS_CRASHED: Cell<bool> = const { Cell::new(false) };
}

/// Moves the runtime's clock forward, and leaves it running.
pub(super) fn skip(time: Duration) {
    tokio::time::pause();
    // The clock moves in the first poll, after which `advance` only yields.
    tokio::time::advance(time).now_or_never();
    tokio::time::resume();
}

async fn handle(pool: &PgPool, message: &Message) -> anyhow::Result<Outcome<()>> {
    let Message { id, body, attempt } = *message;
    let delivery = deliver(pool, &Claim::new("shop", id)?, async |tx| {
        tx.execute(AssertSqlSafe(format!("INSERT INTO effects VALUES ({id})"))).await?;
        match body {
            Body::Rejects => Err(dead_letter("invalid")),
            Body::MissesAFile => Err(io::Error::from(io::ErrorKind::NotFound).into()),
            Body::Hangs => {
                let alive = Arc::new(());
                HUNG_BODIES.with_borrow_mut(|bodies| bodies.push(Arc::downgrade(&alive)));
                skip(TIMEOUT);
                pending().await
            }
            Body::Executes(sql) => tx.execute(sql).await.map(drop),
            Body::Panics(attempts) if attempt <= attempts => panic!("a bug in the handler"),
            Body::Crashes(attempts) if attempt <= attempts => {
                HAS_CRASHED.set(true);
                pending().await
            }
            Body::Succeeds | Body::Panics(_) | Body::Crashes(_) => Ok(()),
        }
    })
    .await;
    Ok(delivery?)
}

pub(super) async fn create_tables(url: &str) -> PgPool {
    let owner = PgPool::connect(url).await.unwrap();
    migrate(&owner).await.unwrap();
    owner.execute("CREATE TABLE effects (id bigint)").await.unwrap();
    owner
}

/// Runs the page's consumer until the queue is empty.
pub(super) async fn run(pool: &PgPool, queue: &Queue) {
    consume(pool, queue).await.unwrap();
}

pub(super) async fn effects(pool: &PgPool) -> Vec<i64> {
    sqlx::query_scalar("SELECT id FROM effects ORDER BY id").fetch_all(pool).await.unwrap()
}

/// Returns how many probes have failed since the last call.
pub(super) fn take_failed_probes(recorder: &DebuggingRecorder) -> u64 {
    let mut failures = 0;
    // A snapshot resets the counters.
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        let has = |value| key.key().labels().any(|label| label.value() == value);
        if let DebugValue::Counter(count) = value
            && has("probe")
            && has("failed")
        {
            failures += count;
        }
    }
    failures
}

/// Waits until the probe has failed often enough to have used up a message's attempts.
async fn wait_for_failed_probes(recorder: &DebuggingRecorder, queue: &Queue) {
    let mut failures = 0;
    eventually("the probe keeps failing", async || {
        assert_eq!(queue.state().dead_letters, []);
        failures += take_failed_probes(recorder);
        failures >= MAX_ATTEMPTS.into()
    })
    .await;
}

/// Consumes good and bad messages through an outage, which `begin` and `end` cause and end.
pub(super) async fn assert_survives<T>(pool: &PgPool, begin: impl Future<Output = T>, end: impl AsyncFnOnce(T)) {
    pool.execute("DELETE FROM effects; DELETE FROM processed_messages").await.unwrap();
    let queue = Queue::default();
    // The failure makes sure that the probe has run before.
    queue.send(&[Body::Succeeds, Body::Rejects]);
    run(pool, &queue).await;
    assert_eq!(std::mem::take(&mut queue.state().dead_letters), [(Body::Rejects, 1)]);

    let recorder = DebuggingRecorder::new();
    let _counting = metrics::set_default_local_recorder(&recorder);
    let outage = begin.await;
    queue.send(&[Body::Succeeds, Body::Succeeds, Body::MissesAFile, Body::Succeeds, Body::Hangs, Body::Succeeds]);
    tokio::join!(run(pool, &queue), async {
        wait_for_failed_probes(&recorder, &queue).await;
        end(outage).await;
    });

    assert_eq!(queue.state().dead_letters, [(Body::MissesAFile, MAX_ATTEMPTS), (Body::Hangs, MAX_ATTEMPTS)]);
    assert_eq!(effects(pool).await, [0, 2, 3, 5, 7]);
}

/// This program has default names, so the test runs itself in a process that has not called `migrate`.
#[tokio::test]
async fn a_process_that_has_not_migrated_pauses_and_makes_no_dead_letter() {
    let Ok(url) = env::var("PARENTS_DATABASE") else {
        let database = new_database().await;
        let pool = create_tables(database.url()).await;
        let (_, module) = module_path!().split_once("::").unwrap();
        let test = format!("{module}::a_process_that_has_not_migrated_pauses_and_makes_no_dead_letter");
        let mut process = Command::new(env::current_exe().unwrap());
        let output = process.args(["--exact", &test]).env("PARENTS_DATABASE", database.url()).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        return assert_eq!(effects(&pool).await, Vec::from_iter(0..100));
    };
    let (pool, queue) = (PgPool::connect(&url).await.unwrap(), Queue::default());
    let recorder = DebuggingRecorder::new();
    let _counting = metrics::set_default_local_recorder(&recorder);
    queue.send(&[Body::Succeeds; 100]);
    tokio::join!(run(&pool, &queue), async {
        wait_for_failed_probes(&recorder, &queue).await;
        assert_eq!(effects(&pool).await, [0; 0]);
        assert_eq!(queue.state().failures, 1);
        migrate(&pool).await.unwrap();
    });
    assert_eq!(queue.state().dead_letters, []);
}

#[tokio::test]
async fn a_message_that_needs_a_repair_is_stored_once_the_store_is_back_and_never_redelivered() {
    let database = new_database().await;
    let pool = create_tables(database.url()).await;
    let queue = Queue::default();
    queue.state().store_failures = 2 * MAX_ATTEMPTS;
    queue.send(&[Body::Executes("COMMIT"), Body::Succeeds]);

    // A service spawns its consumer.
    let queue = tokio::spawn(async move { consume(&pool, &queue).await.map(|()| queue) }).await.unwrap().unwrap();
    let state = queue.state();
    assert_eq!(state.repairs, [(Body::Executes("COMMIT"), 1)]);
    assert_eq!(state.failures, 0);
}

#[tokio::test]
async fn an_outage_costs_one_message_an_attempt_for_each_worker() {
    for (workers, survivors) in [(MAX_ATTEMPTS - 1, vec![0]), (MAX_ATTEMPTS, vec![])] {
        let database = new_database().await;
        let pool = create_tables(database.url()).await;
        pool.execute("ALTER TABLE processed_messages RENAME TO hidden").await.unwrap();
        let queue = Queue::default();
        queue.send(&[Body::Succeeds]);

        let (results, ()) = tokio::join!(try_join_all((0..workers).map(|_| consume(&pool, &queue))), async {
            eventually("every worker has failed", async || queue.state().failures == workers).await;
            pool.execute("ALTER TABLE hidden RENAME TO processed_messages").await.unwrap();
        });
        results.unwrap();
        assert_eq!(effects(&pool).await, survivors);
    }
}

#[tokio::test]
async fn a_panic_is_a_failed_attempt_and_ends_no_worker() {
    let database = new_database().await;
    let pool = create_tables(database.url()).await;
    let queue = Arc::new(Queue::default());
    let (always, until_the_last_attempt) = (Body::Panics(u32::MAX), Body::Panics(MAX_ATTEMPTS - 1));
    queue.send(&[always, until_the_last_attempt]);
    queue.send(&[Body::Succeeds; 10]);

    let workers = (1..MAX_ATTEMPTS).map(|_| {
        let (pool, queue) = (pool.clone(), Arc::clone(&queue));
        tokio::spawn(async move { run(&pool, &queue).await })
    });
    try_join_all(workers).await.expect("no worker ends, which would cost the others' messages an attempt");

    assert_eq!(queue.state().dead_letters, [(always, MAX_ATTEMPTS)]);
    assert_eq!(effects(&pool).await, Vec::from_iter(1..12));
}

#[tokio::test]
async fn a_timeout_drops_the_delivery() {
    let database = new_database().await;
    let pool = create_tables(database.url()).await;
    let queue = Queue::default();
    queue.send(&[Body::Hangs, Body::Succeeds]);
    let dropped = || HUNG_BODIES.with_borrow(|bodies| bodies.iter().filter(|body| body.upgrade().is_none()).count());
    // On SQLite, a delivery that lived on in a task would keep the write lock, and the pause would never end.
    let outlived = async {
        while dropped() >= queue.state().failures as usize {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        () = run(&pool, &queue) => {}
        () = outlived => panic!("a delivery has outlived its timeout"),
    }

    assert_eq!(dropped(), MAX_ATTEMPTS as usize);
    assert_eq!(queue.state().dead_letters, [(Body::Hangs, MAX_ATTEMPTS)]);
    assert_eq!(effects(&pool).await, [1]);
}

/// Runs the page's consumer until the queue is empty or a body kills it.
async fn ends_in_a_crash(pool: &PgPool, queue: &Queue) -> bool {
    tokio::select! {
        () = run(pool, queue) => false,
        () = eventually("the consumer ends", async || HAS_CRASHED.take()) => true,
    }
}

#[tokio::test]
async fn a_message_that_always_kills_the_worker_is_dead_lettered_after_its_last_attempt() {
    let database = new_database().await;
    let pool = create_tables(database.url()).await;
    let queue = Queue::default();
    let (always, until_the_last_attempt) = (Body::Crashes(u32::MAX), Body::Crashes(MAX_ATTEMPTS - 1));
    queue.send(&[always, until_the_last_attempt, Body::Succeeds]);

    let expected_crashes = MAX_ATTEMPTS + (MAX_ATTEMPTS - 1);
    let mut crashes = 0;
    while ends_in_a_crash(&pool, &queue).await {
        crashes += 1;
        assert!(crashes <= expected_crashes, "a message runs after its last attempt");
        queue.requeue_in_flight();
    }

    assert_eq!(crashes, expected_crashes);
    assert_eq!(queue.state().dead_letters, [(always, MAX_ATTEMPTS + 1)]);
    assert_eq!(effects(&pool).await, [1, 2]);
}

#[tokio::test]
async fn a_message_that_committed_just_before_its_last_crash_is_logged_and_can_be_redriven() {
    let database = new_database().await;
    let pool = create_tables(database.url()).await;
    let queue = Queue::default();
    queue.send(&[Body::Succeeds]);
    for _ in 1..MAX_ATTEMPTS {
        queue.receive().await.unwrap();
        queue.requeue_in_flight();
    }
    let message = queue.receive().await.unwrap().unwrap();
    assert!(handle(&pool, &message).await.unwrap().is_processed());
    queue.requeue_in_flight();

    log::start();
    run(&pool, &queue).await;
    assert_eq!(queue.state().dead_letters, [(Body::Succeeds, MAX_ATTEMPTS + 1)]);
    assert!(log::has_line(&["WARN", module_path!(), " 0 "]), "{}", log::text());

    assert!(handle(&pool, &message).await.unwrap().is_duplicate());
    assert_eq!(effects(&pool).await, [0]);
}

#[tokio::test]
async fn concurrent_pauses_end_and_leave_one_row_each() {
    let database = new_database().await;
    let pool = create_tables(database.url()).await;
    try_join_all((0..20).map(|_| pause(&pool))).await.unwrap();
    migrate(&pool).await.expect("the probes' claims do not stop the next start");

    let count = "SELECT (SELECT count(*) FROM processed_messages WHERE consumer = 'probe')
        + (SELECT count(*) FROM processed_messages_positions WHERE consumer = 'probe')";
    assert_eq!(sqlx::query_scalar::<_, i64>(count).fetch_one(&pool).await.unwrap(), 20);
}

/// The alert on a paused consumer needs this count, which a timeout around the probe would lose.
#[tokio::test]
async fn a_probe_that_hangs_is_counted_as_failed_and_tried_again() {
    let database = new_database().await;
    let pool = create_tables(database.url()).await;
    let is_first = AtomicBool::new(true);
    let hanging = pool.options().clone().after_connect(move |_, _| {
        let hangs = is_first.swap(false, Ordering::Relaxed);
        Box::pin(async move {
            if !hangs {
                return Ok(());
            }
            // In two steps, so that `TIMEOUT` passes before the pool gives up.
            skip(TIMEOUT);
            sleep(PAUSE).await;
            skip(TIMEOUT);
            pending().await
        })
    });
    let hanging = hanging.acquire_timeout(2 * TIMEOUT).connect_lazy(database.url()).unwrap();

    let recorder = DebuggingRecorder::new();
    let _counting = metrics::set_default_local_recorder(&recorder);
    pause(&hanging).await.unwrap();
    assert_eq!(take_failed_probes(&recorder), 1);
}
