//! A caller that drops `join` calls in its own transaction, goes on writing, and commits.

use std::collections::BTreeSet;

use idempotent_runtime::{Disposition, Outcome, idempotent};
use sqlx::mysql::MySqlDatabaseError;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Pool};

use crate::Db;
use crate::suite::harness::{World, drop_after};

type Connection = <Db as sqlx::Database>::Connection;

/// Whether the database refuses the commit, instead of rolling a dropped call back.
pub(crate) fn refuses_commit() -> bool {
    <Db as sqlx::Database>::NAME == "PostgreSQL"
}

/// Returns whether this is the error that a call leaves on MySQL and MariaDB if it is dropped while it commits sqlx's level.
pub(crate) fn is_left_by_a_drop(error: &sqlx::Error) -> bool {
    let error = error.as_database_error().and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>());
    // ER_SP_DOES_NOT_EXIST
    error.is_some_and(|error| error.number() == 1305 && error.message().contains("_sqlx_savepoint_"))
}

/// How the caller begins its transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Begin {
    Sqlx,
    Nested,
    PlainSql,
}

/// A message's key, and after how many polls its call is dropped.
pub(crate) type Call = (&'static str, usize);

/// More polls than any call takes.
pub(crate) const NEVER: usize = usize::MAX;

async fn write(connection: &mut Connection, id: &str) -> sqlx::Result<()> {
    connection.execute(AssertSqlSafe(format!("INSERT INTO effects VALUES ('{id}')"))).await.map(drop)
}

#[idempotent(key = "{key}", consumer = "tests.write-twice", join)]
async fn write_twice(#[tx] connection: &mut Connection, key: &str) -> sqlx::Result<()> {
    write(connection, key).await?;
    tokio::task::yield_now().await;
    write(connection, key).await
}

/// What each call returned, or `None` if it was dropped.
type Results = Vec<Option<sqlx::Result<Outcome<()>>>>;

/// Writes before and after each call. It ignores what the calls return, but not the errors of its own statements.
async fn work(connection: &mut Connection, calls: &[Call], results: &mut Results) -> sqlx::Result<()> {
    write(connection, "caller").await?;
    for &(key, polls) in calls {
        results.push(drop_after(polls, write_twice(connection, key)).await);
        write(connection, "caller").await?;
    }
    Ok(())
}

async fn work_and_commit(pool: &Pool<Db>, begin: Begin, calls: &[Call], results: &mut Results) -> sqlx::Result<()> {
    let mut connection = pool.acquire().await?;
    if let Begin::PlainSql = begin {
        connection.execute("BEGIN").await?;
        let worked = work(&mut connection, calls, results).await;
        let ended = connection.execute(if worked.is_ok() { "COMMIT" } else { "ROLLBACK" }).await;
        return worked.and(ended.map(drop));
    }
    let mut tx = connection.begin().await?;
    if let Begin::Nested = begin {
        let mut nested = tx.begin().await?;
        work(&mut nested, calls, results).await?;
        nested.commit().await?;
    } else {
        work(&mut tx, calls, results).await?;
    }
    tx.commit().await
}

/// Runs the calls in one transaction, and checks what is stored. Returns whether the last call has returned.
pub(crate) async fn assert_all_or_nothing(world: &World, pool: &Pool<Db>, begin: Begin, calls: &[Call]) -> bool {
    let mut results = Vec::new();
    let committed = work_and_commit(pool, begin, calls, &mut results).await;
    let context = format!("{begin:?}, {calls:?}: {results:?}, then {committed:?}");

    let rows = world.effect_ids().await;
    let claims = usize::try_from(world.claims().await).unwrap();
    let count = |id: &str| rows.iter().filter(|row| *row == id).count();
    if let Err(error) = &committed {
        assert!(refuses_commit() || is_left_by_a_drop(error), "{context}");
        assert!(results.iter().any(Option::is_none), "{context}");
        assert_eq!((Disposition::of(error), rows.len(), claims), (Disposition::Retry, 0, 0), "{context}");
    } else {
        assert_eq!(count("caller"), calls.len() + 1, "{context}");
        let done: BTreeSet<_> = calls.iter().map(|&(key, _)| key).filter(|key| count(key) > 0).collect();
        assert!(done.iter().all(|key| count(key) == 2), "{context}");
        assert_eq!(claims, done.len(), "{context}");
        for ((key, _), result) in calls.iter().zip(&results) {
            assert!(result.as_ref().is_none_or(|result| result.is_ok() && done.contains(key)), "{context}");
        }
    }
    world.run("DELETE FROM effects").await;
    world.run("DELETE FROM processed_messages").await;
    results.last().is_some_and(Option::is_some)
}

/// Drops a call at each of its polls in turn. Then it adds a second call, for the same key or another, and drops that at each
/// of its polls too, until it returns. The pool must have one connection.
pub(crate) async fn assert_two_drops(world: &World, pool: &Pool<Db>, begin: Begin) {
    let check = async |calls: &[Call]| assert_all_or_nothing(world, pool, begin, calls).await;
    // Prepare the statements first: sqlx cannot reuse a connection that was cancelled while preparing one.
    check(&[("a", NEVER), ("a", NEVER)]).await;
    for first in 1.. {
        if check(&[("a", first)]).await {
            break;
        }
        for key in ["a", "b"] {
            for second in 1.. {
                if check(&[("a", first), (key, second)]).await {
                    break;
                }
            }
        }
    }
}
