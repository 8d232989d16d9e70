//! Checks a handler against redelivery, concurrent delivery and cancellation.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::future::poll_fn;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::{Either, join_all, select};
use sqlx::Pool;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::database::Database;
use crate::outcome::Outcome;
use crate::pipeline::nesting::BREAKPOINT;
use crate::store::request::fetch_text;
use crate::store::token::random_token;

const CONCURRENT_DELIVERIES: usize = 8;

/// Longer than the library and sqlx together take to give up on a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The number of awaits varies between deliveries, so a single message might never be cancelled at the one that matters.
const CANCELLED_MESSAGES: u64 = 8;

/// Checks a handler against redelivery, concurrent delivery and cancellation.
///
/// `deliver` builds a message from a number and delivers it. The same number must give the same message. The numbers
/// differ on every run. It must await the handler itself, because a spawned task cannot be rolled back or cancelled.
///
/// 1. One message is delivered twice. The second delivery must not change any table.
/// 2. One message is delivered eight times concurrently. Only one delivery may process it.
/// 3. One message is rolled back after its handler has returned. That must not change any table.
/// 4. Several messages are cancelled at each await in turn and redelivered. Each may change the tables only once.
///
/// The check reads every table many times, so give the test its own small database. With SQLite, use a file:
/// `sqlite::memory:` is lost when its last connection closes. The check cannot see effects on other services, or rows
/// that row-level security hides from `pool`.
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
/// # Errors
///
/// Returns [`sqlx::Error::InvalidArgument`] with a description of the first problem found, or the database's error if
/// the tables cannot be read.
pub async fn check<DB, T, E>(pool: &Pool<DB>, deliver: impl AsyncFn(u64) -> Result<Outcome<T>, E>) -> sqlx::Result<()>
where
    DB: Database,
    E: Debug,
{
    // At most 53 bits, so that it survives being stored as a JSON number.
    let first = random_token().unsigned_abs() >> 10;

    check_redelivery(pool, &deliver, first).await?;
    check_concurrent_delivery(&deliver, first + 1).await?;
    check_rollback(pool, &deliver, first + 2).await?;
    for offset in 0..CANCELLED_MESSAGES {
        check_cancellation(pool, &deliver, first + 3 + offset).await?;
    }
    Ok(())
}

async fn check_redelivery<DB: Database, T, E: Debug>(
    pool: &Pool<DB>,
    deliver: &impl AsyncFn(u64) -> Result<Outcome<T>, E>,
    message: u64,
) -> sqlx::Result<()> {
    match deliver(message).await {
        Ok(Outcome::Processed(_)) => {}
        Ok(outcome) => {
            let outcome = outcome.as_str();
            return fail(format!("the first delivery of a message was `{outcome}`: is its number in the key?"));
        }
        Err(error) => return fail(format!("the first delivery of a message failed: {error:?}")),
    }

    let before = Tables::read(pool).await?;
    match deliver(message).await {
        Ok(Outcome::Processed(_)) => {
            return fail("a redelivery was processed again: the key differs between deliveries".to_owned());
        }
        Ok(_) => {}
        Err(error) => return fail(format!("a redelivery failed instead of being skipped: {error:?}")),
    }
    let after = Tables::read(pool).await?;

    match before.first_difference(&after) {
        Some(table) => fail(format!(
            "a redelivery changed the table {table}: something writes outside the handler's transaction, or another \
             test uses this database"
        )),
        None => Ok(()),
    }
}

async fn check_concurrent_delivery<T, E: Debug>(
    deliver: &impl AsyncFn(u64) -> Result<Outcome<T>, E>,
    message: u64,
) -> sqlx::Result<()> {
    let results = join_all((0..CONCURRENT_DELIVERIES).map(|_| deliver(message))).await;
    let processed = results.iter().flatten().filter(|outcome| outcome.is_processed()).count();
    if processed == 1 {
        return Ok(());
    }
    let cause = match results.iter().find_map(|result| result.as_ref().err()) {
        Some(error) => format!("{error:?}"),
        None if processed == 0 => "another message has the same key or sequence number".to_owned(),
        None => "the key differs between deliveries".to_owned(),
    };
    fail(format!("{processed} of {CONCURRENT_DELIVERIES} concurrent deliveries processed the message: {cause}"))
}

async fn check_rollback<DB: Database, T, E: Debug>(
    pool: &Pool<DB>,
    deliver: &impl AsyncFn(u64) -> Result<Outcome<T>, E>,
    message: u64,
) -> sqlx::Result<()> {
    let before = Tables::read(pool).await?;
    let reached = Arc::new(Notify::new());
    let delivery = BREAKPOINT.scope(Arc::clone(&reached), deliver(message));
    match select(pin!(delivery), pin!(reached.notified())).await {
        Either::Left((Err(error), _)) => return fail(format!("the first delivery of a message failed: {error:?}")),
        Either::Left((Ok(_), _)) => {
            tracing::warn!("`testing::check` cannot roll back a handler that runs in another task");
            return Ok(());
        }
        Either::Right(_) => {}
    }
    wait_until_idle(pool).await?;

    if let Some(table) = before.first_difference(&Tables::read(pool).await?) {
        return fail(format!(
            "a delivery that was rolled back changed the table {table}, so something writes outside the handler's \
             transaction: with its redelivery, the message would have changed the tables more than once"
        ));
    }
    match deliver(message).await {
        Ok(_) => Ok(()),
        Err(error) => fail(format!("a message failed after a delivery was rolled back: {error:?}")),
    }
}

async fn check_cancellation<DB: Database, T, E: Debug>(
    pool: &Pool<DB>,
    deliver: &impl AsyncFn(u64) -> Result<Outcome<T>, E>,
    message: u64,
) -> sqlx::Result<()> {
    let mut before = Tables::read(pool).await?;
    let mut changes = Vec::new();
    for polls in 1.. {
        let result = cancel_after(polls, deliver(message)).await;
        wait_until_idle(pool).await?;

        let after = Tables::read(pool).await?;
        if let Some(table) = before.first_difference(&after) {
            changes.push(format!("{table} (cancelled at await {polls})"));
        }
        before = after;

        match result {
            None => {}
            Some(Ok(_)) => break,
            Some(Err(error)) => return fail(format!("a message failed after a delivery was cancelled: {error:?}")),
        }
    }
    if changes.len() > 1 {
        return fail(format!(
            "a message that was cancelled and redelivered changed the tables more than once, so something writes \
             outside the handler's transaction: {}",
            changes.join(", ")
        ));
    }
    Ok(())
}

fn fail(problem: String) -> sqlx::Result<()> {
    Err(sqlx::Error::InvalidArgument(problem))
}

/// A hash of each table's rows, by table name.
struct Tables(BTreeMap<String, u64>);

impl Tables {
    async fn read<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<Self> {
        let mut connection = pool.acquire().await?;
        let mut tables = BTreeMap::new();
        for table in fetch_text::<DB>(&mut connection, DB::LIST_TABLES).await? {
            let (name, sql) = (table[0].clone(), &table[1]);
            let mut rows = DB::fetch_raw(&mut connection, sql).await?;
            rows.sort_unstable();
            let mut hasher = DefaultHasher::new();
            rows.hash(&mut hasher);
            tables.insert(name, hasher.finish());
        }
        Ok(Self(tables))
    }

    /// Returns the name of a table that was created, changed or dropped.
    fn first_difference<'a>(&'a self, other: &'a Self) -> Option<&'a String> {
        self.0.keys().chain(other.0.keys()).find(|&name| self.0.get(name) != other.0.get(name))
    }
}

/// Waits for cancelled deliveries to release their connections, since a commit may be in flight.
async fn wait_until_idle<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    let start = Instant::now();
    while pool.num_idle() < pool.size() as usize {
        if start.elapsed() > IDLE_TIMEOUT {
            return fail(format!(
                "the pool did not become idle within {IDLE_TIMEOUT:?} of a cancelled delivery, so the tables cannot be \
                 compared: release any connection that the test or a background task holds"
            ));
        }
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Polls a future at most `polls` times, then drops it. Returns `None` if it had not completed.
async fn cancel_after<F: Future>(mut polls: u32, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    poll_fn(|context| {
        polls -= 1;
        match future.as_mut().poll(context) {
            Poll::Pending if polls == 0 => Poll::Ready(None),
            poll => poll.map(Some),
        }
    })
    .await
}
