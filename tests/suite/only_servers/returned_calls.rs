//! Without `join`, a call that has returned holds no lock, even if its runtime is never polled again.

use std::thread;
use std::time::{Duration, SystemTime};

use idempotent_runtime::{Claim, deliver, deliver_each, position_of, replay};
use sqlx::pool::PoolOptions;
use sqlx::{Executor as _, Pool};
use tokio::runtime::Builder;

use crate::Db;
use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{WEEK, World, claim, record};

const OK: sqlx::Result<()> = Ok(());

/// Fails if another session holds any lock on one of the tables.
const LOCK_TABLES: &str = match <Db as sqlx::Database>::NAME.as_bytes() {
    b"MySQL" => {
        "SET lock_wait_timeout = 5;
        LOCK TABLES processed_messages WRITE, processed_messages_positions WRITE, effects WRITE;
        UNLOCK TABLES"
    }
    _ => "BEGIN; SET LOCAL lock_timeout = '5s'; LOCK processed_messages, processed_messages_positions, effects; COMMIT",
};

/// Makes a call with `block_on`, on a runtime that then stands still with its connection open.
async fn assert_holds_no_lock(world: &World, expected: &str, call: impl AsyncFnOnce(&Pool<Db>) -> String + Send) {
    let frozen = || {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let pool = runtime.block_on(async { PoolOptions::new().connect(world.database.url()).await.unwrap() });
        let result = runtime.block_on(call(&pool));
        (runtime, pool, result)
    };
    let (runtime, _pool, result) = thread::scope(|scope| scope.spawn(frozen).join().unwrap());
    let locked = world.pool.execute(LOCK_TABLES).await;
    runtime.shutdown_background();
    assert_eq!(result, expected);
    locked.unwrap_or_else(|error| panic!("a lock is held after {expected}: {error}"));
}

fn version(key: &str, number: i64) -> Claim {
    claim(key).sequence("entity", number).fingerprint(1)
}

#[tokio::test]
async fn after_a_skipped_or_rejected_message() {
    let world = World::new().await;
    replay(&world.pool, &version("first", 5), async |_| OK).await.unwrap();
    for (expected, claim) in [
        ("stale", version("older", 4)),
        ("replayed", version("first", 5)),
        ("FingerprintMismatch", claim("first").fingerprint(2)),
        ("Expired", version("expired", 6).retention(WEEK).occurred_at(SystemTime::UNIX_EPOCH)),
        ("SequenceGap", version("early", 9).consecutive_from(1)),
        ("processed", version("next", 6)),
    ] {
        let call = async |pool: &Pool<Db>| labels(&[replay(pool, &claim, async |_| OK).await]).concat();
        assert_holds_no_lock(&world, expected, call).await;
    }
}

#[tokio::test]
async fn after_a_failed_handler() {
    let world = World::new().await;
    for (expected, statement) in [("failed", "SELECT * FROM missing"), ("TransactionLost", "ROLLBACK")] {
        let call = async |pool: &Pool<Db>| {
            let claim = version("m", 1);
            let delivery = deliver(pool, &claim, async |tx| {
                record(tx, "m").await?;
                tx.execute(statement).await.map(drop)
            });
            labels(&[delivery.await]).concat()
        };
        assert_holds_no_lock(&world, expected, call).await;
    }
}

#[tokio::test]
async fn after_many_stale_messages_or_a_read() {
    let world = World::new().await;
    deliver(&world.pool, &version("first", 5), async |_| OK).await.unwrap();
    let stale = || [version("a", 1), version("b", 2)].map(|claim| claim.wait(Duration::ZERO));
    let without_fingerprint = |(key, number)| (claim(key).sequence("entity", number).wait(Duration::ZERO), ());

    let batch =
        async |pool: &Pool<Db>| labels(&deliver_batch(pool, stale().map(Ok), async |_, _| OK).await.unwrap()).join(" ");
    assert_holds_no_lock(&world, "stale stale", batch).await;

    let each = async |pool: &Pool<Db>| {
        let messages = [("a", 1), ("b", 2)].map(without_fingerprint).into();
        format!("{:?}", deliver_each(pool, messages, async |_, _| OK).await.unwrap().outcomes)
    };
    assert_holds_no_lock(&world, "[Stale, Stale]", each).await;

    let read = async |pool: &Pool<Db>| format!("{:?}", position_of(pool, "tests", "", "entity").await.unwrap());
    assert_holds_no_lock(&world, "Some(5)", read).await;
}
