//! In the application's transaction, a `join` opens a level of sqlx as a safety net, and commits that level when it ends.

use std::assert_matches;
use std::mem;
use std::time::Duration;

use idempotent_runtime::{Disposition, Error, LossCause, Outcome, is_transient, join, join_each};
use servers::{Cut, Proxy, eventually};
use sqlx::pool::PoolOptions;
use sqlx::{Connection as _, Executor as _, MySqlPool};
use tokio::sync::Notify;

use crate::suite::harness::cancelled_join::cancel_join;
use crate::suite::harness::dropped_joins::is_left_by_a_drop;
use crate::suite::harness::{Tx, World, advance_clock, beginning_with, claim, drop_after, record};

/// The request that creates the savepoint has this text too.
const COMMIT_LEVEL: &str = "RELEASE SAVEPOINT _sqlx_savepoint_1";

/// The ways in which a call ends its savepoint.
#[derive(Clone, Copy, Debug)]
enum Ending {
    Processed,
    Failed,
    Duplicate,
}

impl Ending {
    const ALL: [Self; 3] = [Self::Processed, Self::Failed, Self::Duplicate];

    /// The message `old` must have been delivered.
    async fn call(self, tx: &mut Tx<'_>) -> sqlx::Result<Outcome<()>> {
        let claim = claim(if let Self::Duplicate = self { "old" } else { "m" });
        let body = async |tx: &mut Tx<'_>| {
            record(tx, "m").await?;
            if let Self::Failed = self { Err(sqlx::Error::RowNotFound) } else { Ok(()) }
        };
        Box::pin(join(tx, &claim, body)).await
    }
}

/// A database with the claim of `old`, and a pool that connects through a proxy.
///
/// The proxy runs on the test's only thread, so no reply can arrive during the poll that sends its request.
async fn behind_proxy() -> (World, Proxy, MySqlPool) {
    let world = World::new().await;
    world.deliver("old").await.unwrap();
    world.run("DELETE FROM effects").await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PoolOptions::new().max_connections(1).connect(proxy.url()).await.unwrap();
    (world, proxy, pool)
}

async fn begin_and_write(pool: &MySqlPool) -> Tx<'static> {
    let mut tx = pool.begin().await.unwrap();
    record(&mut tx, "caller").await.unwrap();
    tx
}

/// Returns the effects that have committed, checks that `m` has its claim only with its effect, and deletes both.
async fn take_effects(world: &World) -> Vec<String> {
    let effects = world.effect_ids().await;
    let claims = world.number("SELECT count(*) FROM processed_messages WHERE `key` = 'm'").await;
    assert_eq!(claims == 1, effects.iter().any(|id| id == "m"), "{effects:?}");
    world.run("DELETE FROM effects; DELETE FROM processed_messages WHERE `key` = 'm'").await;
    effects
}

/// On MariaDB, the table uses Aria, after which the server refuses every `SAVEPOINT`.
#[tokio::test]
async fn a_body_can_read_a_table_whose_engine_has_no_savepoints() {
    let world = World::new().await;
    let read_and_write = async |tx: &mut Tx<'_>| {
        tx.execute("SELECT count(*) FROM mysql.user").await?;
        record(tx, "m").await
    };

    let mut tx = begin_and_write(&world.pool).await;
    assert!(join(&mut tx, &claim("m"), read_and_write).await.unwrap().is_processed());
    tx.commit().await.unwrap();
    assert_eq!(take_effects(&world).await, ["caller", "m"]);

    let mut tx = begin_and_write(&world.pool).await;
    join_each(&mut tx, vec![(claim("m"), ()), (claim("n"), ())], async |tx, _| read_and_write(tx).await).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(take_effects(&world).await, ["caller", "m"]);

    let mut tx = begin_and_write(&world.pool).await;
    let fails = async |tx: &mut Tx<'_>| read_and_write(tx).await.and(Err::<(), _>(sqlx::Error::RowNotFound));
    let error = join(&mut tx, &claim("m"), fails).await.unwrap_err();
    assert_matches!(error, sqlx::Error::RowNotFound);
    tx.commit().await.unwrap();
    assert_eq!(take_effects(&world).await, ["caller"]);
}

#[tokio::test]
async fn with_autocommit_off_a_call_can_follow_a_commit_in_sql() {
    let world = World::with(beginning_with("SET autocommit = 0")).await;
    world.deliver("old").await.unwrap();
    world.run("DELETE FROM effects").await;
    for ending in Ending::ALL {
        let mut tx = begin_and_write(&world.pool).await;
        tx.execute("COMMIT; SAVEPOINT mine").await.unwrap();
        let expected: &[&str] = match (ending, ending.call(&mut tx).await) {
            (Ending::Processed, Ok(Outcome::Processed(()))) => &["caller", "m"],
            (Ending::Failed, Err(sqlx::Error::RowNotFound)) | (Ending::Duplicate, Ok(Outcome::Duplicate)) => {
                &["caller"]
            }
            unexpected => panic!("{unexpected:?}"),
        };
        tx.execute("RELEASE SAVEPOINT mine").await.unwrap();
        tx.commit().await.unwrap();
        assert_eq!(take_effects(&world).await, expected, "{ending:?}");
    }
}

#[tokio::test]
async fn with_autocommit_off_a_call_after_a_commit_in_sql_has_the_safety_net() {
    let world = World::with(beginning_with("SET autocommit = 0")).await;
    let mut tx = begin_and_write(&world.pool).await;
    tx.execute("COMMIT").await.unwrap();
    cancel_join(&mut tx, &claim("m")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(take_effects(&world).await, ["caller"]);
}

#[tokio::test]
async fn a_nested_transaction_that_the_body_leaves_open_ends_with_the_call() {
    let world = World::new().await;
    for (fails, expected) in [(false, &["caller", "m"][..]), (true, &["caller"])] {
        let mut tx = begin_and_write(&world.pool).await;
        let body = async |tx: &mut Tx<'_>| {
            let mut nested = tx.begin().await?;
            record(&mut nested, "m").await?;
            mem::forget(nested);
            if fails { Err(sqlx::Error::RowNotFound) } else { Ok(()) }
        };
        let result = join(&mut tx, &claim("m"), body).await;
        assert_matches!(result, Ok(Outcome::Processed(())) | Err(sqlx::Error::RowNotFound));
        tx.commit().await.unwrap();
        assert_eq!(take_effects(&world).await, expected);
    }
}

#[track_caller]
fn assert_lost(error: &sqlx::Error, expected: LossCause, context: &str) {
    let Some(Error::TransactionLost { claim_kept: false, cause, .. }) = Error::find(error) else {
        panic!("{context}: {error}")
    };
    assert_eq!(*cause, expected, "{context}");
    assert!(is_transient(error), "{context}: {error}");
}

#[tokio::test]
async fn a_connection_that_is_lost_at_the_commit_of_the_level_is_an_outage() {
    let (world, proxy, pool) = behind_proxy().await;
    for ending in Ending::ALL {
        for cut in [Cut::Before(COMMIT_LEVEL), Cut::After(COMMIT_LEVEL)] {
            let mut tx = begin_and_write(&pool).await;
            proxy.cut_nth(1, cut);
            assert_lost(&ending.call(&mut tx).await.unwrap_err(), LossCause::Outage, &format!("{ending:?}, {cut:?}"));
            tx.commit().await.unwrap_err();
            assert!(take_effects(&world).await.is_empty());
        }
    }
}

#[tokio::test]
async fn a_server_that_falls_silent_at_the_commit_of_the_level_is_an_outage() {
    for ending in Ending::ALL {
        let (world, proxy, pool) = behind_proxy().await;
        let mut tx = begin_and_write(&pool).await;
        proxy.cut_nth(1, Cut::Silent(COMMIT_LEVEL));
        let pass_time = async {
            eventually("the request is lost", async || !proxy.is_waiting()).await;
            // The rollback and the closing of the connection time out as well.
            for _ in 0..10 {
                advance_clock(Duration::from_mins(1)).await;
                tokio::task::yield_now().await;
            }
        };
        let (result, ()) = tokio::join!(ending.call(&mut tx), pass_time);
        assert_lost(&result.unwrap_err(), LossCause::Outage, &format!("{ending:?}"));
        assert_eq!(world.effects().await, 0);
    }
}

/// Replaces a request with the text query `sql`.
fn replace_request(request: &mut Vec<u8>, sql: &str) {
    const COM_QUERY: u8 = 3;
    // The length has three bytes, and the fourth is the packet's number.
    *request = u32::try_from(sql.len() + 1).unwrap().to_le_bytes().to_vec();
    request.push(COM_QUERY);
    request.extend(sql.as_bytes());
}

/// On Galera, any request can report a conflict that has rolled the transaction back.
#[tokio::test]
async fn after_a_conflict_at_any_request_and_a_drop_at_any_poll_the_commit_does_not_seem_to_succeed() {
    let (world, proxy, pool) = behind_proxy().await;
    let conflict = format!("ROLLBACK; {}", crate::raise("1213", "conflict"));
    for ending in Ending::ALL {
        'requests: for request in 0.. {
            for polls in 1.. {
                let context = format!("{ending:?}, request {request}, {polls} polls");
                let mut tx = begin_and_write(&pool).await;
                let mut has_returned = false;
                let call = async {
                    let result = drop_after(polls, ending.call(&mut tx)).await;
                    has_returned = result.is_some();
                    result
                };
                let lose = async |request: &mut Vec<u8>| replace_request(request, &conflict);
                match Box::pin(proxy.intercept(request, lose, call)).await {
                    None if has_returned => break 'requests,
                    None => drop(tx),
                    Some(None) => assert!(tx.commit().await.is_err(), "{context}"),
                    Some(Some(result)) => assert_lost(&result.unwrap_err(), LossCause::Contention, &context),
                }
                assert!(take_effects(&world).await.is_empty(), "{context}");
                if has_returned {
                    break;
                }
            }
        }
    }
}

/// `KILL QUERY` interrupts a request. If that is the rollback, the library closes the session, which must not commit on Galera.
#[tokio::test]
async fn an_interrupted_request_leaves_the_transaction_as_it_was_or_reports_its_loss() {
    let (world, proxy, pool) = behind_proxy().await;
    let interruption = crate::raise("1317", "interrupted");
    for ending in Ending::ALL {
        for request in 0.. {
            let mut tx = begin_and_write(&pool).await;
            let interrupt = async |request: &mut Vec<u8>| replace_request(request, &interruption);
            let Some(result) = proxy.intercept(request, interrupt, ending.call(&mut tx)).await else { break };
            let error = result.unwrap_err();
            let context = format!("{ending:?}, request {request}: {error}");
            assert!(is_transient(&error), "{context}");
            if Error::find(&error).is_none() {
                tx.commit().await.expect(&context);
                assert_eq!(take_effects(&world).await, ["caller"], "{context}");
            } else {
                assert_lost(&error, LossCause::Outage, &context);
                drop(tx);
                assert!(take_effects(&world).await.is_empty(), "{context}");
            }
        }
    }
}

/// Drops a call that has sent the commit of its level, as it does in the poll in which its body returns.
async fn drop_at_the_commit(tx: &mut Tx<'_>) {
    let (has_returned, claim) = (Notify::new(), claim("m"));
    let call = join(tx, &claim, async |tx| record(tx, "m").await.inspect(|()| has_returned.notify_one()));
    tokio::select! {
        biased;
        () = has_returned.notified() => {}
        result = Box::pin(call) => panic!("the call ended: {result:?}"),
    }
}

#[track_caller]
fn assert_is_left_and_retried(error: &sqlx::Error) {
    assert!(is_left_by_a_drop(error), "{error}");
    assert_eq!(Disposition::of(error), Disposition::Retry);
}

#[tokio::test]
async fn a_drop_at_the_commit_of_the_level_fails_the_next_statement_or_commit() {
    let (world, _proxy, pool) = behind_proxy().await;
    let mut tx = begin_and_write(&pool).await;
    drop_at_the_commit(&mut tx).await;
    assert_is_left_and_retried(&tx.commit().await.unwrap_err());
    assert!(take_effects(&world).await.is_empty());

    let mut tx = begin_and_write(&pool).await;
    drop_at_the_commit(&mut tx).await;
    assert_is_left_and_retried(&record(&mut tx, "unsent").await.unwrap_err());
    tx.commit().await.unwrap();
    assert_eq!(take_effects(&world).await, ["caller", "m"]);

    let mut tx = begin_and_write(&pool).await;
    drop_at_the_commit(&mut tx).await;
    let error = join(&mut tx, &claim("next"), async |tx| record(tx, "next").await).await.unwrap_err();
    assert_eq!(Disposition::of(&error), Disposition::Retry, "{error}");
    tx.commit().await.unwrap();
    assert_eq!(take_effects(&world).await, ["caller", "m"]);
}

#[tokio::test]
async fn a_caller_that_then_gives_up_its_transaction_stores_nothing_and_can_redeliver() {
    let (world, _proxy, pool) = behind_proxy().await;
    for rolls_back in [false, true] {
        let mut tx = begin_and_write(&pool).await;
        let session: i64 = sqlx::query_scalar(crate::SESSION).fetch_one(&mut *tx).await.unwrap();
        drop_at_the_commit(&mut tx).await;
        if rolls_back {
            assert_is_left_and_retried(&tx.rollback().await.unwrap_err());
        } else {
            drop(tx);
        }

        let mut tx = pool.begin().await.unwrap();
        let next_session: i64 = sqlx::query_scalar(crate::SESSION).fetch_one(&mut *tx).await.unwrap();
        // The pool closes a connection whose error nobody has read.
        assert_eq!(next_session == session, rolls_back);
        assert!(Ending::Processed.call(&mut tx).await.unwrap().is_processed());
        tx.commit().await.unwrap();
        assert_eq!(take_effects(&world).await, ["m"]);
    }
}

/// sqlx rolls back one level too many after any `begin()` that fails, so hand-written code loses its writes in the same way.
#[tokio::test]
async fn a_caller_that_then_ignores_a_failed_begin_commits_nothing() {
    let (world, _proxy, pool) = behind_proxy().await;
    for uses_join in [true, false] {
        let mut tx = begin_and_write(&pool).await;
        if uses_join {
            drop_at_the_commit(&mut tx).await;
        } else {
            assert!(drop_after(1, tx.begin().await.unwrap().commit()).await.is_none());
        }
        assert_is_left_and_retried(&tx.begin().await.unwrap_err());
        tx.commit().await.unwrap();
        assert!(take_effects(&world).await.is_empty());
    }
}
