//! On MySQL and MariaDB, a batch holds its turn from before its snapshot until after its commit.
//!
//! With MariaDB's `innodb_snapshot_isolation`, a transaction cannot write a row that has changed since its snapshot.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use idempotent_runtime::Claim;
use servers::{Cut, FrozenClock, Proxy, eventually};
use sqlx::mysql::MySqlPoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, MySqlPool};
use tokio::time::{advance, resume, sleep};

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::{World, beginning_with};

const SNAPSHOT_ISOLATION: &str = "SET @none = NULL /*M! , innodb_snapshot_isolation = 1 */";
const TURN: &str = "concat('idempotent_', crc32(database()), '_', crc32('tests'))";
const UPDATE: &str = "UPDATE counters SET calls = calls + 1 WHERE id = 1";

fn claims(call: &str, count: usize) -> Vec<sqlx::Result<Claim>> {
    (0..count).map(|index| Claim::new("tests", (call, index))).collect()
}

/// Makes the consumer's batches take turns for half a minute, by letting one body look blocked.
async fn start_taking_turns(pool: &MySqlPool) {
    let has_slept = AtomicBool::new(false);
    let batch = deliver_batch(pool, claims("slow", 2), async |_, index| -> sqlx::Result<()> {
        if index == 1 && !has_slept.swap(true, Ordering::Relaxed) {
            sleep(Duration::from_millis(600)).await;
        }
        Ok(())
    });
    let _ = batch.await.unwrap();
}

async fn is_turn_taken(world: &World) -> bool {
    world.number(&format!("SELECT CAST(is_used_lock({TURN}) IS NOT NULL AS SIGNED)")).await == 1
}

#[tokio::test]
async fn a_batch_sees_what_the_previous_turn_committed() {
    let world = World::with(beginning_with(SNAPSHOT_ISOLATION)).await;
    world.run("CREATE TABLE counters (id int PRIMARY KEY, calls int); INSERT INTO counters VALUES (1, 0)").await;
    start_taking_turns(&world.pool).await;

    let mut previous = world.pool.acquire().await.unwrap();
    previous.execute(AssertSqlSafe(format!("DO get_lock({TURN}, 60)"))).await.unwrap();
    let end_previous_turn = async {
        let waiting =
            "SELECT count(*) FROM information_schema.processlist WHERE db = database() AND state = 'User lock'";
        eventually("the batch waits for its turn", async || world.number(waiting).await == 1).await;
        previous.execute(AssertSqlSafe(format!("{UPDATE}; DO release_lock({TURN})"))).await.unwrap();
    };
    let has_failed = AtomicBool::new(false);
    // The larger a batch is, the longer it waits for its turn.
    let batch = deliver_batch(&world.pool, claims("next", 1000), async |tx, index| -> sqlx::Result<()> {
        if index == 0 {
            tx.execute(UPDATE).await.inspect_err(|_| has_failed.store(true, Ordering::Relaxed))?;
        }
        Ok(())
    });
    let (results, ()) = tokio::join!(Box::pin(batch), end_previous_turn);
    assert!(!has_failed.into_inner(), "the snapshot is older than the turn");
    assert!(results.unwrap().iter().all(Result::is_ok));
    assert_eq!(world.number("SELECT CAST(calls AS SIGNED) FROM counters").await, 2);
}

#[tokio::test]
async fn the_turn_ends_with_the_transaction_and_not_before() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = MySqlPool::connect(proxy.url()).await.unwrap();
    start_taking_turns(&pool).await;

    // New messages, duplicates, and a failure.
    for (call, result) in [("a", true), ("a", true), ("b", false)] {
        let handler =
            async |_: &mut sqlx::MySqlTransaction<'_>, _| result.then_some(()).ok_or(sqlx::Error::RowNotFound);
        Box::pin(deliver_batch(&pool, claims(call, 2), handler)).await.unwrap();
        assert!(!is_turn_taken(&world).await, "{call}");
    }

    proxy.cut(Cut::Silent("RELEASE SAVEPOINT idempotent_claim"));
    let batch = deliver_batch(&pool, claims("stuck", 2), async |_, _| sqlx::Result::<()>::Ok(()));
    let at_the_commit = async {
        eventually("the batch commits", async || !proxy.is_waiting()).await;
        assert!(is_turn_taken(&world).await);
    };
    tokio::select! {
        _ = Box::pin(batch) => panic!("the commit got through"),
        () = at_the_commit => {}
    }
}

/// The caller's runtime may stand still after the call, so the turn must have ended by then.
#[tokio::test]
async fn a_batch_ends_its_turn_before_it_returns_and_keeps_its_connection() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = MySqlPoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    let session = async || sqlx::query_scalar::<_, i64>(crate::SESSION).fetch_one(&pool).await.unwrap();
    let _clock = FrozenClock::start();
    let has_waited = AtomicBool::new(false);
    let blocked = deliver_batch(&pool, claims("blocked", 2), async |_, _| -> sqlx::Result<()> {
        if !has_waited.swap(true, Ordering::Relaxed) {
            advance(Duration::from_millis(200)).await;
        }
        Ok(())
    });
    let _ = Box::pin(blocked).await.unwrap();

    let first_session = session().await;
    for kind in ["new messages", "duplicates"] {
        let _ = proxy.take_sent_bytes();
        Box::pin(deliver_batch(&pool, claims("m", 2), async |_, _| sqlx::Result::<()>::Ok(()))).await.unwrap();
        let sent = String::from_utf8_lossy(&proxy.take_sent_bytes()).into_owned();
        assert_eq!((sent.matches("get_lock").count(), sent.matches("release_lock").count()), (1, 1), "{kind}");
        assert_eq!(session().await, first_session, "{kind}");
    }

    // If the server refuses to end the turn, closing the connection does.
    proxy.rewrite("release_lock", "unknown_name");
    Box::pin(deliver_batch(&pool, claims("last", 2), async |_, _| sqlx::Result::<()>::Ok(()))).await.unwrap();
    assert_ne!(session().await, first_session);
    resume();
    eventually("the turn has ended", async || !is_turn_taken(&world).await).await;
}

/// Otherwise it could lose to one batch after another, until it gets the error.
#[tokio::test]
async fn a_lone_message_that_has_lost_a_deadlock_takes_a_turn() {
    let world = World::new().await;
    let has_lost = AtomicBool::new(false);
    let batch = deliver_batch(&world.pool, claims("m", 1), async |tx, _| {
        if !has_lost.swap(true, Ordering::Relaxed) {
            tx.execute(AssertSqlSafe(format!("ROLLBACK; {}", crate::raise("1213", "lost")))).await?;
        }
        Ok::<_, sqlx::Error>(is_turn_taken(&world).await)
    });
    assert_eq!(batch.await.unwrap().remove(0).unwrap().value(), Some(true));
}
