//! After an unfinished `COPY`, sqlx gives each request the previous one's reply. Such a connection is never used again.

use std::assert_matches;

use futures_util::TryStreamExt as _;
use idempotent_runtime::{Disposition, Error, is_transient, join};
use servers::{Cut, Proxy, Server, eventually};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgPool};
use tokio::time::{Instant, pause};

use crate::suite::harness::batches::deliver_batch;
use crate::suite::harness::results::labels;
use crate::suite::harness::{Tx, World, claim, deliver_to, drop_after, record};

const COPY_IN: &str = "COPY effects FROM STDIN";
const COPY_OUT: &str = "COPY (SELECT generate_series(1, 50000)) TO STDOUT";

#[derive(Clone, Copy, Debug)]
enum Unfinished {
    In,
    InNestedTransaction,
    /// The server has rejected a row too.
    InWithBadRow,
    InThenStatement,
    Out,
    OutThenStatement,
}

impl Unfinished {
    const ALL: [Self; 6] = [
        Self::In,
        Self::InNestedTransaction,
        Self::InWithBadRow,
        Self::InThenStatement,
        Self::Out,
        Self::OutThenStatement,
    ];

    async fn leave(self, tx: &mut Tx<'_>) -> sqlx::Result<()> {
        record(tx, "before").await?;
        match self {
            Self::In | Self::InThenStatement => _ = tx.copy_in_raw(COPY_IN).await?.send(&b"line\n"[..]).await?,
            Self::InNestedTransaction => drop(tx.begin().await?.copy_in_raw(COPY_IN).await?),
            Self::InWithBadRow => _ = tx.copy_in_raw(COPY_IN).await?.send(&b"too\tmany\n"[..]).await?,
            Self::Out | Self::OutThenStatement => _ = tx.copy_out_raw(COPY_OUT).await?.try_next().await?,
        }
        if matches!(self, Self::InThenStatement | Self::OutThenStatement) {
            let _ = record(tx, "after").await;
        }
        Ok(())
    }

    /// Returns as a body does that finds a bad line.
    async fn fail(self, tx: &mut Tx<'_>) -> sqlx::Result<()> {
        self.leave(tx).await?;
        Err(sqlx::Error::RowNotFound)
    }

    async fn fail_joined(self, tx: &mut Tx<'_>) -> sqlx::Result<()> {
        join(tx, &claim("file"), async |tx| self.fail(tx).await).await.map(drop)
    }
}

async fn world_with_one_connection() -> World {
    World::with(PoolOptions::new().max_connections(1)).await
}

async fn assert_replies_match(pool: &PgPool, context: &str) {
    for number in 0..3 {
        let row = pool.fetch_one(AssertSqlSafe(format!("SELECT {number}"))).await.expect(context);
        assert_eq!(sqlx::Row::get::<i32, _>(&row, 0), number, "{context}");
    }
}

/// The error must use up an attempt, so it is not transient.
async fn assert_failed_cleanly(world: &World, error: &sqlx::Error, context: &str) {
    assert_replies_match(&world.pool, context).await;
    world.assert_pool_is_healthy(context).await;
    assert_eq!((world.effects().await, world.claims().await), (0, 0), "{context}");
    assert_eq!((Disposition::of(error), is_transient(error)), (Disposition::Retry, false), "{context}: {error}");
}

#[tokio::test]
async fn the_pool_survives_whatever_the_caller_does_with_its_transaction() {
    let world = world_with_one_connection().await;
    for copy in Unfinished::ALL {
        for ending in ["drop", "rollback", "commit"] {
            for returns_ok in [false, true] {
                let context = format!("{copy:?}, {ending}, returns Ok: {returns_ok}");
                let body = async |tx: &mut Tx<'_>| if returns_ok { copy.leave(tx).await } else { copy.fail(tx).await };
                let mut tx = world.pool.begin().await.unwrap();
                record(&mut tx, "caller").await.unwrap();
                let error = join(&mut tx, &claim("file"), body).await.unwrap_err();
                match ending {
                    "drop" => drop(tx),
                    "rollback" => _ = tx.rollback().await,
                    _ => _ = tx.commit().await.expect_err(&context),
                }
                assert_matches!(Error::find(&error), Some(Error::TransactionLost { .. }), "{context}: {error}");
                assert_failed_cleanly(&world, &error, &context).await;
            }
        }
    }
}

/// The library reads the error of the body's last statement as the reply to its rollback.
#[tokio::test]
async fn the_pool_survives_a_late_error_that_looks_like_the_end_of_the_transaction() {
    let world = world_with_one_connection().await;
    for code in ["40001", "3B001", "34000", "25P01"] {
        for (ending, rolls_back) in [("", false), ("", true), ("ROLLBACK; BEGIN;", false), ("ROLLBACK; BEGIN;", true)] {
            let body = async |tx: &mut Tx<'_>| -> sqlx::Result<()> {
                drop(tx.copy_out_raw("COPY (SELECT 1) TO STDOUT").await?);
                let _ = tx.execute("SELECT 1").await;
                let _ = tx.execute(AssertSqlSafe(format!("{ending} {}", crate::raise(code, "late")))).await;
                Err(sqlx::Error::RowNotFound)
            };
            let mut tx = world.pool.begin().await.unwrap();
            let error = join(&mut tx, &claim("file"), body).await.unwrap_err();
            if rolls_back {
                let _ = tx.rollback().await;
            } else {
                drop(tx);
            }
            let context = format!("{ending} {code}, rolls back: {rolls_back}: {error}");
            assert_replies_match(&world.pool, &context).await;
            world.assert_pool_is_healthy(&context).await;
        }
    }
}

/// The library then rolls back through sqlx. That must not make the body seem to have gone on without its transaction.
#[tokio::test]
async fn the_message_is_retried_if_the_server_does_not_answer_the_request_to_close() {
    let world = World::new().await;
    let proxy = Proxy::start(world.database.url()).await;
    let pool = PgPool::connect(proxy.url()).await.unwrap();
    proxy.cut(Cut::Silent("idle_in_transaction_session_timeout"));
    let (mut tx, claim) = (pool.begin().await.unwrap(), claim("file"));
    let skip_timeouts = async {
        eventually("the connection is silent", async || !proxy.is_waiting()).await;
        pause();
    };
    let start = Instant::now();
    let (result, ()) = tokio::join!(join(&mut tx, &claim, async |tx| Unfinished::In.leave(tx).await), skip_timeouts);
    assert!(start.elapsed().as_secs() >= 60, "the server may still be sending a long COPY");
    let error = result.unwrap_err();
    assert_eq!((Disposition::of(&error), is_transient(&error)), (Disposition::Retry, false), "{error}");
}

#[tokio::test]
async fn an_aborted_copy_keeps_the_handlers_error_and_the_callers_transaction() {
    let world = world_with_one_connection().await;
    let body = async |tx: &mut Tx<'_>| -> sqlx::Result<()> {
        let mut copy = tx.copy_in_raw(COPY_IN).await?;
        copy.send(&b"line\n"[..]).await?;
        copy.abort("bad line").await?;
        Err(sqlx::Error::RowNotFound)
    };
    let mut tx = world.pool.begin().await.unwrap();
    record(&mut tx, "caller").await.unwrap();
    assert_matches!(join(&mut tx, &claim("file"), body).await, Err(sqlx::Error::RowNotFound));
    tx.commit().await.unwrap();
    assert_eq!((world.effects().await, world.claims().await), (1, 0));
}

#[tokio::test]
async fn the_pool_survives_in_the_librarys_transaction() {
    let world = world_with_one_connection().await;
    for copy in [Unfinished::In, Unfinished::InNestedTransaction, Unfinished::Out] {
        let error = deliver_to(&world.pool, "file", async |tx| copy.fail(tx).await).await.unwrap_err();
        assert_failed_cleanly(&world, &error, &format!("{copy:?}")).await;
    }
}

#[tokio::test]
async fn the_pool_survives_inside_outer_handlers() {
    let world = world_with_one_connection().await;
    for copy in Unfinished::ALL {
        for ignores_the_error in [false, true] {
            let context = format!("{copy:?}, ignored: {ignores_the_error}");
            let outer = async |tx: &mut Tx<'_>| {
                let result = copy.fail_joined(tx).await;
                if ignores_the_error { Ok(()) } else { result }
            };
            let error = deliver_to(&world.pool, "outer", outer).await.unwrap_err();
            assert_failed_cleanly(&world, &error, &context).await;
            let error = join(&mut world.pool.begin().await.unwrap(), &claim("outer"), outer).await.unwrap_err();
            assert_failed_cleanly(&world, &error, &context).await;
        }
    }
}

#[tokio::test]
async fn the_other_messages_of_a_batch_commit() {
    for copy in [Unfinished::In, Unfinished::Out] {
        let world = world_with_one_connection().await;
        let claims = ["a", "b", "c"].map(|key| Ok(claim(key)));
        let batch = deliver_batch(&world.pool, claims, async |tx, index| {
            if index == 1 { copy.fail_joined(tx).await } else { record(tx, "m").await }
        });
        assert_eq!(labels(&batch.await.unwrap()), ["processed", "TransactionLost", "processed"], "{copy:?}");
        assert_eq!((world.effects().await, world.claims().await), (2, 2), "{copy:?}");
        assert_replies_match(&world.pool, "after the batch").await;
    }
}

#[tokio::test]
async fn the_pool_survives_a_call_that_is_cancelled_after_the_body() {
    let world = world_with_one_connection().await;
    for polls in 0..10 {
        let (returned, has_returned) = tokio::sync::oneshot::channel();
        let (mut tx, claim) = (world.pool.begin().await.unwrap(), claim("file"));
        let mut call = Box::pin(join(&mut tx, &claim, async |tx| {
            let result = Unfinished::In.fail(tx).await;
            returned.send(()).unwrap();
            result
        }));
        tokio::select! {
            _ = &mut call => drop(call),
            _ = has_returned => drop(drop_after(polls, call).await),
        }
        drop(tx);
        assert_replies_match(&world.pool, &format!("{polls} polls")).await;
    }
}

#[tokio::test]
async fn a_restricted_role_can_have_its_session_closed() {
    let world = world_with_one_connection().await;
    let role = format!("importer_{:x}", fastrand::u64(..));
    world.run(&format!("CREATE ROLE {role} LOGIN")).await;
    world.run(&format!("GRANT SELECT, INSERT ON effects, processed_messages TO {role}")).await;
    let mut connection = world.pool.acquire().await.unwrap();
    // The first transaction ends, so that the library's `ROLLBACK` does not restore the role.
    let sql = format!("BEGIN; SET SESSION AUTHORIZATION {role}; COMMIT AND CHAIN");
    let mut tx = connection.begin_with(AssertSqlSafe(sql)).await.unwrap();
    let error = Unfinished::In.fail_joined(&mut tx).await.unwrap_err();
    assert_matches!(tx.commit().await, Err(sqlx::Error::Io(_)), "{error}");
    drop(connection);
    assert_failed_cleanly(&world, &error, "restricted").await;
}

/// Both clients share one connection to the server.
#[tokio::test]
async fn no_other_client_of_pgbouncer_is_affected() {
    let world = World::new().await;
    let bouncer = Server::pgbouncer_with(&world.database, 1).await;
    let connect = async || PoolOptions::new().max_connections(1).connect(bouncer.url()).await.unwrap();
    let (importer, other): (PgPool, PgPool) = (connect().await, connect().await);
    for copy in Unfinished::ALL {
        let context = format!("{copy:?}");
        let mut tx = importer.begin().await.unwrap();
        let import = async move { copy.fail_joined(&mut tx).await.unwrap_err() };
        let delivery = deliver_to(&other, &context, async |tx| {
            let limit = sqlx::query_scalar::<_, String>("SHOW idle_in_transaction_session_timeout");
            assert_eq!(limit.fetch_one(&mut **tx).await?, "0");
            record(tx, "m").await
        });
        let (error, outcome) = tokio::join!(import, delivery);
        assert!(!is_transient(&error) && outcome.unwrap().is_processed(), "{context}: {error}");
        assert_replies_match(&importer, &context).await;
        assert_replies_match(&other, &context).await;
    }
    assert_eq!((world.effects().await, world.claims().await), (6, 6));
}
