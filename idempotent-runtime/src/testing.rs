//! A check of handlers, for tests. Feature `testing`.

use std::fmt::Debug;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::join_all;
use sqlx::Pool;

use crate::database::Database;
use crate::outcome::Outcome;
use crate::store::token::random_token;

/// Delivers messages as an unkind queue does, and says in a sentence what is wrong with their handler.
///
/// ```
/// # #[cfg(feature = "sqlite")]
/// # mod example {
/// use idempotent_runtime::{idempotent, testing};
/// use sqlx::{SqlitePool, SqliteTransaction};
///
/// #[idempotent(key = "{id}")]
/// async fn credit(tx: &mut SqliteTransaction<'_>, id: String) -> sqlx::Result<()> {
///     sqlx::query("INSERT INTO credits VALUES (5)").execute(&mut **tx).await?;
///     Ok(())
/// }
///
/// // #[sqlx::test]
/// # pub
/// async fn crediting_is_idempotent(pool: SqlitePool) -> sqlx::Result<()> {
/// #   sqlx::query("CREATE TABLE credits (cents integer)").execute(&pool).await?;
///     idempotent_runtime::migrate(&pool).await?;
///     testing::check(&pool, async |n: u64| credit(&pool, format!("evt_{n}")).await).await
/// }
/// # }
/// # #[cfg(feature = "sqlite")]
/// # #[tokio::main]
/// # async fn main() {
/// #     let pool = sqlx::SqlitePool::connect("sqlite::memory:").await.unwrap();
/// #     example::crediting_is_idempotent(pool).await.unwrap();
/// # }
/// # #[cfg(not(feature = "sqlite"))]
/// # fn main() {}
/// ```
///
/// The closure makes the message of a number, and delivers it. The same number is the same message, and the numbers
/// differ in every run. One message is delivered twice, and the second time no table may change. One is delivered eight
/// times at once, and one delivery may process it. Others are dropped at each await in turn, and redelivered: the
/// tables may change once for each.
///
/// It reads every table of the database before and after, so use a database of the test's own, and a file rather than
/// `sqlite::memory:`, which is lost with its last connection. What a handler does to
/// other services it does not see.
///
/// # Errors
///
/// What is wrong with the handler, and the database's.
pub async fn check<DB, T, E>(pool: &Pool<DB>, deliver: impl AsyncFn(u64) -> Result<Outcome<T>, E>) -> sqlx::Result<()>
where
    DB: Database,
    E: Debug,
{
    let wrong = |what: String| Err(sqlx::Error::InvalidArgument(what));
    // Small enough for a number of JSON.
    let number = random_token().unsigned_abs() >> 10;

    match deliver(number).await {
        Ok(Outcome::Processed(_)) => {}
        Ok(outcome) => {
            return wrong(format!(
                "the first delivery of a message was `{}`: is its number in the key?",
                outcome.as_str()
            ));
        }
        Err(error) => return wrong(format!("the first delivery of a message failed: {error:?}")),
    }
    let before = tables(pool).await?;
    match deliver(number).await {
        Ok(Outcome::Processed(_)) => {
            return wrong("a redelivery was processed again: a part of the key differs between deliveries".to_owned());
        }
        Ok(_) => {}
        Err(error) => return wrong(format!("a redelivery failed instead of being skipped: {error:?}")),
    }
    if let Some(table) = changed(&before, &tables(pool).await?) {
        return wrong(format!(
            "a redelivery changed the table {table}: something writes through the pool, and not through the handler's transaction, or another test is at work"
        ));
    }

    let results = join_all((0..8).map(|_| deliver(number + 1))).await;
    let processed = results.iter().flatten().filter(|outcome| outcome.is_processed()).count();
    if processed != 1 {
        let why = match results.iter().find_map(|result| result.as_ref().err()) {
            Some(error) => format!("{error:?}"),
            None if processed == 0 => "another message has its key, or its number in the sequence".to_owned(),
            None => "a part of the key differs between deliveries".to_owned(),
        };
        return wrong(format!("of eight deliveries at once {processed} processed the message: {why}"));
    }

    // Several messages: how many awaits there are differs a little, and one alone may miss the one that matters.
    for message in number + 2..number + 10 {
        let (mut before, mut changes) = (tables(pool).await?, vec![]);
        for polls in 1.. {
            let finished = drop_after(polls, deliver(message)).await;
            quiet(pool).await;
            let after = tables(pool).await?;
            changes.extend(changed(&before, &after).map(|table| format!("{table} (dropped at await {polls})")));
            before = after;
            match finished {
                None => {}
                Some(Ok(_)) => break,
                Some(Err(error)) => return wrong(format!("a message failed after a delivery was dropped: {error:?}")),
            }
        }
        if changes.len() > 1 {
            let changes = changes.join(", ");
            return wrong(format!(
                "a message that was dropped and redelivered changed the tables more than once, so something writes through the pool, and not through the handler's transaction: {changes}"
            ));
        }
    }
    Ok(())
}

/// The tables by name, each with a digest of its rows.
async fn tables<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<Vec<(String, String)>> {
    let mut connection = pool.acquire().await?;
    let mut tables = DB::texts(&mut connection, DB::TABLES.to_owned()).await?;
    for (_, digest) in &mut tables {
        let rows = DB::texts(&mut connection, std::mem::take(digest)).await?;
        *digest = rows.into_iter().map(|(_, text)| text).collect();
    }
    Ok(tables)
}

fn changed<'t>(before: &[(String, String)], after: &'t [(String, String)]) -> Option<&'t str> {
    after.iter().find(|table| !before.contains(table)).map(|(name, _)| &**name)
}

/// Waits until dropped deliveries have ended: a commit may be under way.
async fn quiet<DB: Database>(pool: &Pool<DB>) {
    for _ in 0..500 {
        if pool.num_idle() == usize::try_from(pool.size()).unwrap_or_default() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Polls a future so many times, and drops it; `None` if it was not ready by then.
async fn drop_after<F: Future>(polls: u32, future: F) -> Option<F::Output> {
    let (mut future, mut left) = (pin!(future), polls);
    poll_fn(|context| {
        left -= 1;
        match future.as_mut().poll(context) {
            Poll::Pending if left == 0 => Poll::Ready(None),
            polled => polled.map(Some),
        }
    })
    .await
}
