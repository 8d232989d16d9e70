//! Failures at or just before COMMIT.

use std::assert_matches;
use std::time::Duration;

use idempotent_runtime::Error;
use servers::Server;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, MySqlConnection, MySqlPool};

use crate::suite::harness::wrappers::reported_cause;
use crate::suite::harness::{World, deliver_to, drop_after, record};

/// A global read lock blocks the COMMIT until it is killed.
#[tokio::test]
async fn killed_commit_returns_commit_unknown() {
    let server = Server::own_mariadb().await;
    let database = server.database().await;
    let pool = MySqlPool::connect(database.url()).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    pool.execute("CREATE TABLE effects (id varchar(100))").await.unwrap();
    let mut locker = MySqlConnection::connect(database.url()).await.unwrap();
    for command in ["KILL", "KILL QUERY"] {
        let end = async {
            let waiting = "SELECT CAST(coalesce(max(id), 0) AS SIGNED) FROM information_schema.processlist \
                WHERE state REGEXP '(backup|commit) lock'";
            loop {
                match sqlx::query_scalar::<_, i64>(waiting).fetch_one(&pool).await.unwrap() {
                    0 => tokio::time::sleep(Duration::from_millis(5)).await,
                    session => break pool.execute(AssertSqlSafe(format!("{command} {session}"))).await.unwrap(),
                }
            }
        };
        let delivery = deliver_to(&pool, command, async |tx| {
            record(tx, command).await?;
            locker.execute("FLUSH TABLES WITH READ LOCK").await.map(drop)
        });
        let (result, _) = tokio::join!(delivery, end);
        let error = result.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::CommitUnknown { .. }), "{error}");
        locker.execute("UNLOCK TABLES").await.unwrap();
        deliver_to(&pool, command, async |tx| record(tx, command).await).await.unwrap();
    }
    let effects: i64 = sqlx::query_scalar("SELECT count(*) FROM effects").fetch_one(&pool).await.unwrap();
    assert_eq!(effects, 2);
}

/// `fetch_one` returns at the first row, so the error of the second takes the place of the commit's reply.
#[tokio::test]
async fn an_unread_violation_is_reported_as_the_cause() {
    let world = World::new().await;
    world.run("CREATE TABLE t (n int, CONSTRAINT positive CHECK (n > 0))").await;
    let delivery = deliver_to(&world.pool, "m", async |tx| {
        sqlx::query("INSERT INTO t VALUES (1), (0) RETURNING n").fetch_one(&mut **tx).await.map(drop)
    });
    let cause = reported_cause(delivery).await;
    assert!(cause.contains("4025") && cause.contains("positive"), "{cause}");
    assert_eq!((world.number("SELECT count(*) FROM t").await, world.claims().await), (0, 0));
}

/// After the handler cancels an operation halfway, sqlx matches each reply to the following request.
#[tokio::test]
async fn reply_to_an_earlier_request_is_not_taken_for_the_commit() {
    let world = World::new().await;
    // Try fewer, as many and more statements than the commit request contains.
    for (messages, statements) in (1..).zip(["DO 1", "DO 1; DO 2", "DO 1; DO 2; DO 3", "DO 1; DO 2; DO 3; DO 4"]) {
        let delivery = deliver_to(&world.pool, statements, async |tx| {
            record(tx, "m").await?;
            // Repeat until a ping is cancelled before its reply arrives.
            while drop_after(1, tx.ping()).await.is_some() {}
            sqlx::raw_sql(statements).execute(&mut **tx).await.map(drop)
        });
        let error = delivery.await.unwrap_err();
        assert_matches!(Error::find(&error), Some(Error::CommitUnknown { .. }), "{error}");
        world.deliver(statements).await.unwrap();
        assert_eq!(world.effects().await, messages);
    }
}
