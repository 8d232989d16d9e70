//! A body that the library cancels after two seconds leaves nothing behind, and costs no message its result.

use std::assert_matches;
use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use idempotent_runtime::{Claim, Disposition, Error, Outcome, deliver};
use servers::{Cut, FrozenClock, Proxy, eventually, log};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Pool};
use tokio::sync::Notify;
use tokio::time::{resume, timeout};
use url::Url;

use crate::Db;
use crate::suite::harness::batches::{Results, deliver_batch, exhaust_pool};
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, drop_after, record};

const IS_POSTGRES: bool = matches!(<Db as sqlx::Database>::NAME.as_bytes(), b"PostgreSQL");
const SLEEP: &str = if IS_POSTGRES { "pg_sleep" } else { "sleep" };

/// The seconds of a statement that outlasts an ordinary cleanup. On MySQL, the library closes its connection meanwhile.
const LONG: u8 = if IS_POSTGRES { 9 } else { 4 };

/// Delivers three messages that do not wait for other deliveries. The first run of the last one also does `stall`.
async fn deliver_stalling(
    pool: &Pool<Db>,
    stall: impl AsyncFn(&mut Tx<'_>) -> sqlx::Result<()>,
) -> Vec<sqlx::Result<Outcome<()>>> {
    // Less than the minute for which the library waits for a reply.
    deliver_stalling_within(Duration::from_secs(40), pool, stall).await.unwrap()
}

async fn deliver_stalling_within(
    limit: Duration,
    pool: &Pool<Db>,
    stall: impl AsyncFn(&mut Tx<'_>) -> sqlx::Result<()>,
) -> Results {
    let claims = [0, 1, 2].map(|index| Ok(Claim::new("tests", index)?.wait(Duration::ZERO)));
    deliver_claims_stalling(claims, limit, pool, stall).await
}

async fn deliver_claims_stalling(
    claims: [sqlx::Result<Claim>; 3],
    limit: Duration,
    pool: &Pool<Db>,
    stall: impl AsyncFn(&mut Tx<'_>) -> sqlx::Result<()>,
) -> Results {
    // Until then, a busy machine must not make a body seem slow, or the last one would run alone and have no time limit.
    let frozen_clock = Cell::new(Some(FrozenClock::start()));
    let batch = deliver_batch(pool, claims, async |tx, index| {
        record(tx, "m").await?;
        if index == 2 && frozen_clock.take().is_some() {
            resume();
            stall(tx).await?;
        }
        Ok(())
    });
    timeout(limit, Box::pin(batch)).await.expect("the batch stalled")
}

async fn assert_all_processed(world: &World, results: &[sqlx::Result<Outcome<()>>]) {
    assert_eq!(labels(results), ["processed"; 3], "{results:?}");
    assert_eq!((world.effects().await, world.claims().await), (3, 3));
}

#[tokio::test]
async fn the_session_locks_of_a_cancelled_body_are_released() {
    let try_lock = if IS_POSTGRES {
        "SELECT pg_try_advisory_lock(1)::int::bigint"
    } else {
        "SELECT CAST(get_lock(database(), 0) AS SIGNED)"
    };
    // On PostgreSQL, a shared transaction survives two of these, and its connection then looks like that of a single delivery.
    for cancelled_begins in if IS_POSTGRES { &[0, 2][..] } else { &[0] } {
        let world = World::with(PoolOptions::new().max_connections(1)).await;
        log::start();
        let results = deliver_stalling(&world.pool, async |tx| {
            assert_eq!(sqlx::query_scalar::<_, i64>(try_lock).fetch_one(&mut **tx).await?, 1);
            for _ in 0..*cancelled_begins {
                tx.ping().await?;
                while drop_after(1, tx.begin()).await.is_some() {}
            }
            pending().await
        });
        assert_all_processed(&world, &results.await).await;
        world.assert_pool_is_healthy("after a cancelled body").await;
        assert_eq!(world.number(try_lock).await, 1, "a pooled connection holds the lock");
        assert!(!log::has_line(&["delivery cancelled"]), "the call itself was not: {}", log::text());
    }
}

/// The rows are larger than the server's buffer, so that it pauses in the middle of each.
#[tokio::test]
async fn a_body_is_cancelled_while_it_reads_rows() {
    let world = World::new().await;
    world.run("CREATE TABLE numbers (n int); INSERT INTO numbers VALUES (1), (2), (3), (4), (5), (6), (7), (8)").await;
    let slow_rows = format!("SELECT n, repeat('x', 10000), repeat('y', 10000), {SLEEP}(0.3) FROM numbers");
    let results = deliver_stalling(&world.pool, async |tx| tx.fetch_all(AssertSqlSafe(&*slow_rows)).await.map(drop));
    assert_all_processed(&world, &results.await).await;
    world.assert_pool_is_healthy("after a cancelled body").await;
}

/// Returns a pool of one connection. MySQL refuses a second one. On PostgreSQL, sqlx itself would wait for the limit.
async fn pool_at_its_limit(world: &World) -> Pool<Db> {
    let mut url = Url::parse(world.database.url()).unwrap();
    if !IS_POSTGRES {
        let name = format!("service_{:x}", fastrand::u64(..));
        let account = format!("{name}@'127.0.0.1'");
        world.run(&format!("CREATE USER {account} WITH MAX_USER_CONNECTIONS 1; GRANT ALL ON * TO {account}")).await;
        url.set_username(&name).unwrap();
        url.set_password(None).unwrap();
    }
    PoolOptions::new().max_connections(1).connect(url.as_str()).await.unwrap()
}

async fn assert_long_statement_fails_no_message(world: &World, pool: &Pool<Db>) {
    let sleep = format!("SELECT {SLEEP}({LONG})");
    let results = deliver_stalling(pool, async |tx| tx.execute(AssertSqlSafe(&*sleep)).await.map(drop));
    assert_all_processed(world, &results.await).await;
}

#[tokio::test]
async fn messages_wait_for_the_claims_that_a_closed_session_still_holds() {
    let world = World::new().await;
    assert_long_statement_fails_no_message(&world, &world.pool).await;
}

/// The closed session does not hold the duplicate's claim, so waiting for that one would end at once.
#[tokio::test]
async fn messages_wait_for_a_closed_session_although_the_first_is_a_duplicate() {
    let world = World::new().await;
    world.deliver("0").await.unwrap();
    let sleep = format!("SELECT {SLEEP}({LONG})");
    let results = deliver_stalling(&world.pool, async |tx| tx.execute(AssertSqlSafe(&*sleep)).await.map(drop)).await;
    assert_eq!(labels(&results), ["duplicate", "processed", "processed"], "{results:?}");
    assert_eq!((world.effects().await, world.claims().await), (3, 3));
}

#[tokio::test]
async fn messages_wait_while_a_closed_session_still_counts_as_a_connection() {
    let world = World::new().await;
    assert_long_statement_fails_no_message(&world, &pool_at_its_limit(&world).await).await;
}

/// On PostgreSQL, the write after the `ROLLBACK` has committed by itself.
#[tokio::test]
async fn a_cancelled_body_that_had_rolled_back_is_run_again_only_if_it_left_nothing() {
    for seconds in [4, LONG] {
        let world = World::new().await;
        let results = deliver_stalling(&world.pool, async |tx| {
            tx.execute("ROLLBACK").await?;
            record(tx, "after").await?;
            tx.execute(AssertSqlSafe(format!("SELECT {SLEEP}({seconds})"))).await.map(drop)
        });
        let results = results.await;
        let has_autocommitted = world.number("SELECT count(*) FROM effects WHERE id = 'after'").await == 1;
        assert_eq!((has_autocommitted, results[2].is_err()), (IS_POSTGRES, IS_POSTGRES), "{seconds} s: {results:?}");
    }
}

#[tokio::test]
async fn claims_that_a_cancelled_body_committed_do_not_pass_for_duplicates() {
    for seconds in [0, LONG] {
        let world = World::new().await;
        let pool = pool_at_its_limit(&world).await;
        let results = deliver_stalling(&pool, async |tx| {
            tx.execute("COMMIT").await?;
            tx.execute(AssertSqlSafe(format!("SELECT {SLEEP}({seconds})"))).await?;
            pending().await
        });
        let results = results.await;
        assert_eq!(labels(&results), ["TransactionLost"; 3], "{seconds} s");
        for result in results {
            assert_eq!(Disposition::of(&result.unwrap_err()), Disposition::DeadLetter, "{seconds} s");
        }
    }
}

/// Otherwise the call would fail with `PoolClosed`, and the redelivery would be a duplicate.
#[tokio::test]
async fn claims_that_a_cancelled_body_committed_are_reported_while_the_pool_closes() {
    let ddl = (!IS_POSTGRES).then_some(("TRUNCATE effects", 0));
    for (statement, seconds) in [("COMMIT", 0), ("COMMIT", LONG)].into_iter().chain(ddl) {
        let world = World::new().await;
        let results = deliver_stalling(&world.pool, async |tx| {
            tx.execute(statement).await?;
            // The pool is closed at once. The future only waits for its connections.
            drop(world.pool.close());
            tx.execute(AssertSqlSafe(format!("SELECT {SLEEP}({seconds})"))).await?;
            pending().await
        });
        for result in results.await {
            let error = result.unwrap_err();
            let is_kept = matches!(Error::find(&error), Some(Error::TransactionLost { claim_kept: true, .. }));
            assert!(is_kept, "{statement}, {seconds} s: {error}");
        }
    }
}

/// sqlx answers the cancelled `begin()` with a rollback, on MySQL of the whole transaction.
#[tokio::test]
async fn a_connection_that_goes_silent_at_a_nested_begin_fails_no_message() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.direct_url()).await;
    let pool = Pool::<Db>::connect(proxy.url()).await.unwrap();
    let session = Cell::new(None);
    // On PostgreSQL, the library waits its full minute for the reply.
    let limit = Duration::from_secs(if IS_POSTGRES { 100 } else { 40 });
    let results = deliver_stalling_within(limit, &pool, async |tx| {
        session.set(Some(sqlx::query_scalar(crate::SESSION).fetch_one(&mut **tx).await?));
        proxy.cut(Cut::Silent("SAVEPOINT _sqlx"));
        tx.begin().await?.commit().await
    });
    let server_gives_up = async {
        eventually("the connection is silent", async || session.get().is_some() && !proxy.is_waiting()).await;
        world.run(&crate::kill(session.get().unwrap())).await;
    };
    let (results, ()) = tokio::join!(results, server_gives_up);
    assert_all_processed(&world, &results.unwrap()).await;
}

/// sqlx then rolls back, as it does under a body that outlives its transaction.
#[tokio::test]
async fn a_correct_body_that_is_cancelled_in_a_nested_begin_runs_again() {
    let world = World::new().await;
    let results = deliver_stalling(&world.pool, async |tx| {
        loop {
            let mut begin = Box::pin(tx.begin());
            if drop_after(1, &mut begin).await.is_none() {
                return pending().await;
            }
        }
    });
    assert_all_processed(&world, &results.await).await;
}

#[tokio::test]
async fn a_batch_gives_up_if_the_pool_stays_exhausted_after_a_cancelled_body() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    let has_stalled = Notify::new();
    let batch = deliver_stalling_within(Duration::from_mins(10), &world.pool, async |_| {
        has_stalled.notify_one();
        pending().await
    });
    let result = exhaust_pool(&world.pool, &has_stalled, batch).await;
    assert_matches!(result, Err(sqlx::Error::PoolTimedOut));
}

/// The body loses its transaction, as in a deadlock on MySQL, and another worker applies a later offset meanwhile.
#[tokio::test]
async fn offsets_that_are_overtaken_while_their_body_stalls_are_not_taken_for_committed() {
    let world = World::new().await;
    let offset = |number| Claim::in_sequence("tests", "partition", number);
    let batch = deliver_claims_stalling([0, 1, 2].map(offset), Duration::from_secs(40), &world.pool, async |tx| {
        tx.execute("ROLLBACK").await?;
        deliver(&world.pool, &offset(3)?, async |tx| record(tx, "later").await).await?;
        pending().await
    });
    let expected = if IS_POSTGRES { "BatchInterrupted" } else { "stale" };
    assert_eq!(labels(&batch.await.unwrap()), [expected; 3]);
}

/// On MySQL, the library closes the connection while the statement is running, so only a new one can find the claims.
#[tokio::test]
async fn claims_that_a_cancelled_body_committed_are_reported_while_the_table_rejects_new_ones() {
    let reject = if IS_POSTGRES {
        "ALTER TABLE processed_messages ADD CHECK (false) NOT VALID"
    } else {
        "CREATE TRIGGER reject BEFORE INSERT ON processed_messages FOR EACH ROW SIGNAL SQLSTATE '45000'"
    };
    let world = World::new().await;
    let results = deliver_stalling(&world.pool, async |tx| {
        tx.execute("COMMIT").await?;
        world.run(reject).await;
        tx.execute(AssertSqlSafe(format!("SELECT {SLEEP}(4)"))).await?;
        pending().await
    });
    assert_eq!(labels(&results.await), ["TransactionLost"; 3]);
}
