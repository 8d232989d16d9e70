//! Failures at or just before COMMIT.

use std::assert_matches;
use std::time::Duration;

use idempotent_runtime::{Disposition, Error, is_transient};
use servers::Server;
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, PgPool};
use tokio::sync::Barrier;

use crate::suite::harness::{World, beginning_with, deliver_to, drop_after, record};

/// After the handler cancels an operation halfway, sqlx matches each reply to the following request.
#[tokio::test]
async fn reply_to_an_earlier_request_is_not_taken_for_the_commit() {
    let world = World::new().await;
    for (messages, statements) in (1..).zip(["SELECT 1", "SELECT 1; SELECT 2", "SELECT 1; SELECT 2; SELECT 3"]) {
        let delivery = deliver_to(&world.pool, statements, async |tx| {
            record(tx, "m").await?;
            loop {
                let mut copy = tx.copy_in_raw("COPY effects FROM STDIN").await?;
                copy.send(&b""[..]).await?;
                if drop_after(1, copy.finish()).await.is_none() {
                    return sqlx::raw_sql(statements).execute(&mut **tx).await.map(drop);
                }
            }
        });
        let error = delivery.await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::CommitUnknown { .. }), "{error}");
        world.deliver(statements).await.unwrap();
        assert_eq!(world.effects().await, messages);
        world.assert_pool_is_healthy(statements).await;
    }
}

#[tokio::test]
async fn serialization_failure_at_commit_is_retryable() {
    let world = World::with(beginning_with("SET default_transaction_isolation = 'serializable'")).await;
    let both_have_written = Barrier::new(2);
    let deliver = async |key: &str| {
        deliver_to(&world.pool, key, async |tx| {
            tx.fetch_all("SELECT * FROM effects").await?;
            record(tx, key).await?;
            both_have_written.wait().await;
            Ok(())
        })
        .await
    };
    let results = <[_; 2]>::from(tokio::join!(deliver("a"), deliver("b")));
    let error = results.iter().find_map(|result| result.as_ref().err()).expect("a conflict");
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), "40001");
    assert_eq!(Disposition::of(error), Disposition::Retry);
    assert_eq!((world.effects().await, world.claims().await), (1, 1));
}

#[tokio::test]
async fn deferred_constraint_violation_rolls_back_the_claim() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    world.run("ALTER TABLE effects ADD UNIQUE (id) DEFERRABLE INITIALLY DEFERRED").await;
    let result = deliver_to(&world.pool, "m", async |tx| {
        record(tx, "m").await?;
        record(tx, "m").await
    });
    let error = result.await.unwrap_err();
    assert!(error.as_database_error().unwrap().is_unique_violation());
    assert_eq!(Disposition::of(&error), Disposition::Retry);
    assert!(world.deliver("m").await.unwrap().is_processed());
}

/// The transaction commits locally, then waits for a synchronous standby that does not exist.
#[tokio::test]
async fn killed_or_timed_out_commit_returns_commit_unknown() {
    let server = Server::own_postgres().await;
    let database = server.database().await;
    let pool = PgPool::connect(database.url()).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    let run = async |sql: &str| pool.execute(AssertSqlSafe(sql)).await.unwrap();
    for by_time in [false, true] {
        run("ALTER SYSTEM SET synchronous_standby_names = 'nobody'").await;
        run("SELECT pg_reload_conf()").await;
        let deliver = async |number: i32| deliver_to(&pool, &format!("{number} {by_time}"), async |_| Ok(())).await;
        // The reload is asynchronous, so the first deliveries may still succeed.
        let until_unknown = async {
            let mut number = 0;
            loop {
                match deliver(number).await {
                    Ok(_) => number += 1,
                    Err(error) => break (number, error),
                }
            }
        };
        let end = async {
            let waiting = "SELECT coalesce(max(pid), 0) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
            let session = loop {
                match sqlx::query_scalar::<_, i32>(waiting).fetch_one(&pool).await.unwrap() {
                    0 => tokio::time::sleep(Duration::from_millis(5)).await,
                    session => break session,
                }
            };
            if by_time {
                tokio::time::pause();
                tokio::time::advance(Duration::from_mins(1)).await;
                tokio::time::resume();
            } else {
                run(&crate::kill(session.into())).await;
            }
        };
        let ((number, error), ()) = tokio::join!(until_unknown, end);
        assert_matches!(Error::find(&error), Some(Error::CommitUnknown { .. }), "{error}");
        run("ALTER SYSTEM RESET synchronous_standby_names").await;
        run("SELECT pg_reload_conf()").await;
        assert!(deliver(number).await.unwrap().is_duplicate());
    }
}

#[tokio::test]
async fn deferred_trigger_error_is_returned() {
    let world = World::new().await;
    world
        .run("CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audits VALUES (1); END'")
        .await;
    world.run("CREATE CONSTRAINT TRIGGER audit AFTER INSERT ON effects INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION audit()").await;
    let error = world.deliver("m").await.unwrap_err();
    assert!(error.to_string().contains("\"audits\""), "{error}");
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

/// A pooler's `XX000` differs in that it names no routine.
#[tokio::test]
async fn the_servers_own_internal_error_at_commit_is_returned() {
    let world = World::new().await;
    let trigger = "
        CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE internal_error; END $$;
        CREATE CONSTRAINT TRIGGER fail AFTER INSERT ON effects INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fail()";
    world.run(trigger).await;
    let error = world.deliver("m").await.unwrap_err();
    assert!(Error::find(&error).is_none() && !is_transient(&error), "{error}");
    assert_eq!(error.as_database_error().unwrap().code().unwrap(), "XX000");
    assert_eq!((world.effects().await, world.claims().await), (0, 0));
}

/// A statement timeout has this code too, and can fire after the commit is on disk.
#[tokio::test]
async fn cancelled_commit_returns_commit_unknown() {
    let world = World::new().await;
    let trigger = "
        CREATE FUNCTION cancel() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE query_canceled; END $$;
        CREATE CONSTRAINT TRIGGER cancel AFTER INSERT ON effects INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION cancel()";
    world.run(trigger).await;
    let error = world.deliver("m").await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::CommitUnknown { .. }), "{error}");
}

/// An abandoned COPY makes sqlx match replies to the wrong requests.
#[tokio::test]
async fn abandoned_copy_is_never_processed_without_a_claim() {
    let world = World::with(PoolOptions::new().max_connections(1)).await;
    for (key, copy) in [("in", "COPY effects FROM STDIN"), ("out", "COPY (SELECT 1) TO STDOUT")] {
        for ignored in [&[][..], &["SELECT 1"], &["SELECT * FROM missing"], &["SELECT * FROM missing", "SELECT 1"]] {
            let key = format!("{key} {ignored:?}");
            let result = deliver_to(&world.pool, &key, async |tx| {
                record(tx, &key).await?;
                if copy.ends_with("STDIN") {
                    tx.copy_in_raw(copy).await?.send(&b"half a row"[..]).await?;
                } else {
                    drop(tx.copy_out_raw(copy).await?);
                }
                for statement in ignored {
                    let _ = tx.execute(*statement).await;
                }
                Ok(())
            });
            let processed = result.await.is_ok();
            world.assert_pool_is_healthy(&key).await;
            let redelivered = world.deliver(&key).await.unwrap();
            assert!(redelivered.is_duplicate() || !processed, "{key}");
        }
    }
    assert_eq!((world.effects().await, world.claims().await), (8, 8));
}
