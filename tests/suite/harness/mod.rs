//! Shared fixtures: a migrated database with an `effects` table, and helpers that deliver messages to it.

pub(crate) mod batches;
pub(crate) mod cancelled_join;
pub(crate) mod check;
mod citus;
pub(crate) mod clock;
pub(crate) mod counters;
pub(crate) mod defects;
pub(crate) mod dropped_joins;
pub(crate) mod expiring_claims;
pub(crate) mod held_claims;
pub(crate) mod lookup;
pub(crate) mod paths;
pub(crate) mod payout;
pub(crate) mod raised_retentions;
pub(crate) mod renamed_handlers;
pub(crate) mod results;
pub(crate) mod stepping;
pub(crate) mod tables;
pub(crate) mod wrappers;

use std::env;
use std::future::poll_fn;
use std::pin::pin;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use idempotent_runtime::{Claim, KeyPart, Outcome, Ties, deliver, is_transient, join};
use sqlx::pool::PoolOptions;
use sqlx::{AssertSqlSafe, Executor as _, Pool, Transaction};
use tokio::process::{Child, Command};

use crate::Db;

pub(crate) type Tx<'c> = Transaction<'c, Db>;

/// A retention for tests that only need one to be stated.
pub(crate) const WEEK: Duration = Duration::from_hours(7 * 24);

/// A database that belongs to a single test.
pub(crate) struct World {
    /// The pool under test.
    pub(crate) pool: Pool<Db>,
    /// A separate connection, which sees only committed data.
    observer: Pool<Db>,
    pub(crate) database: servers::Database,
    _citus: Option<citus::DistributedDatabase>,
}

impl World {
    pub(crate) async fn new() -> Self {
        Self::with(PoolOptions::new().max_connections(8)).await
    }

    pub(crate) async fn with(options: PoolOptions<Db>) -> Self {
        let database = crate::database().await;
        let pool = options.connect(database.url()).await.unwrap();
        let observer = observer_options().max_connections(1).connect(database.direct_url()).await.unwrap();
        idempotent_runtime::migrate(&pool).await.unwrap();
        let citus = citus::DistributedDatabase::create(database.url()).await;
        let world = Self { pool, observer, database, _citus: citus };
        world.run("CREATE TABLE effects (id varchar(100) NOT NULL)").await;
        world
    }

    /// Runs statements on the observer connection.
    pub(crate) async fn run(&self, sql: &str) {
        self.observer.execute(AssertSqlSafe(sql)).await.expect(sql);
    }

    /// Fetches one integer on the observer connection.
    pub(crate) async fn number(&self, sql: &str) -> i64 {
        sqlx::query_scalar(AssertSqlSafe(sql)).persistent(false).fetch_one(&self.observer).await.expect(sql)
    }

    /// Counts the committed effects.
    pub(crate) async fn effects(&self) -> i64 {
        self.number("SELECT count(*) FROM effects").await
    }

    /// Returns the ids of the committed effects, in order.
    pub(crate) async fn effect_ids(&self) -> Vec<String> {
        sqlx::query_scalar("SELECT id FROM effects ORDER BY id").fetch_all(&self.observer).await.unwrap()
    }

    /// Counts the committed claims.
    pub(crate) async fn claims(&self) -> i64 {
        self.number("SELECT count(*) FROM processed_messages").await
    }

    /// Counts the committed positions, without the handlers' names.
    pub(crate) async fn positions(&self) -> i64 {
        self.number("SELECT count(*) FROM processed_messages_positions WHERE consumer <> ''").await
    }

    /// Delivers a message whose handler records one effect.
    pub(crate) async fn deliver(&self, key: &str) -> sqlx::Result<Outcome<()>> {
        deliver_to(&self.pool, key, async |tx| record(tx, key).await).await
    }

    /// Runs `test` in a child process, where [`parents_database`] connects to this database.
    pub(crate) fn process(&self, test: &str) -> Child {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", test, "--nocapture"]).env("PARENTS_DATABASE", self.database.url());
        command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap()
    }

    /// Asserts that the pool's session settings are unchanged and that its writes commit.
    pub(crate) async fn assert_pool_is_healthy(&self, context: &str) {
        assert_eq!(settings(&self.pool).await, settings(&self.observer).await, "{context}");
        self.pool.execute("INSERT INTO effects VALUES ('next')").await.expect(context);
        let mut transaction = self.pool.begin().await.expect(context);
        record(&mut transaction, "next").await.expect(context);
        transaction.commit().await.expect(context);
        assert_eq!(self.number("SELECT count(*) FROM effects WHERE id = 'next'").await, 2, "{context}");
        self.run("DELETE FROM effects WHERE id = 'next'").await;
    }
}

/// The observer rewrites whole tables, which a server with `sql_safe_updates` would refuse.
fn observer_options() -> PoolOptions<Db> {
    if <Db as sqlx::Database>::NAME == "MySQL" {
        beginning_with("SET sql_safe_updates = 0")
    } else {
        PoolOptions::new()
    }
}

/// Returns pool options that run `statement` on every new connection.
///
/// A client of PgBouncer has no session of its own, so there each setting also becomes the database's default.
pub(crate) fn beginning_with(statement: &'static str) -> PoolOptions<Db> {
    let sql = if servers::Database::is_pooled() {
        format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE;
             SELECT pg_advisory_xact_lock(0);
             DO $$ DECLARE setting text; BEGIN
                 FOREACH setting IN ARRAY string_to_array($set${statement}$set$, ';') LOOP
                     EXECUTE format('ALTER DATABASE %I %s', current_database(), setting);
                 END LOOP;
             END $$;
             {statement};
             COMMIT"
        )
    } else {
        statement.to_owned()
    };
    PoolOptions::new().max_connections(8).after_connect(
        move |connection: &mut <Db as sqlx::Database>::Connection, _| {
            let sql = AssertSqlSafe(sql.clone());
            Box::pin(async move { connection.execute(sql).await.map(drop) })
        },
    )
}

/// Returns pool options that count how often the pool hands out a connection, new or idle. Each attempt takes one.
pub(crate) fn counting_attempts(attempts: &'static AtomicUsize) -> PoolOptions<Db> {
    PoolOptions::new()
        .after_connect(|_, _| {
            attempts.fetch_add(1, Ordering::Relaxed);
            Box::pin(async { Ok(()) })
        })
        .before_acquire(|_, _| {
            attempts.fetch_add(1, Ordering::Relaxed);
            Box::pin(async { Ok(true) })
        })
}

/// Like [`counting_attempts`], and lets ten seconds pass before each attempt, so that no test has to wait for a limit.
pub(crate) fn slow_attempts(attempts: &'static AtomicUsize) -> PoolOptions<Db> {
    let delay = async || {
        attempts.fetch_add(1, Ordering::Relaxed);
        advance_clock(Duration::from_secs(10)).await;
    };
    PoolOptions::new()
        .after_connect(move |_, _| Box::pin(delay().map(Ok)))
        .before_acquire(move |_, _| Box::pin(delay().map(|()| Ok(true))))
}

/// Moves tokio's clock on, and lets it run from there.
pub(crate) async fn advance_clock(duration: Duration) {
    tokio::time::pause();
    tokio::time::advance(duration).await;
    tokio::time::resume();
}

/// The state of the transaction after a handler's statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum After {
    Open,
    Lost,
    Committed,
}

/// Returns the URL of the parent's database, if this process was started by [`World::process`].
pub(crate) fn parents_url() -> Option<String> {
    env::var("PARENTS_DATABASE").ok()
}

/// Connects to [`parents_url`], and migrates, as every process with a default name has to.
pub(crate) async fn parents_database() -> Option<Pool<Db>> {
    let pool = PoolOptions::new().connect(&parents_url()?).await.unwrap();
    idempotent_runtime::migrate(&pool).await.unwrap();
    Some(pool)
}

/// Reads the session settings that the library changes temporarily.
pub(crate) async fn settings<'c>(executor: impl sqlx::Executor<'c, Database = Db>) -> String {
    sqlx::query_scalar(crate::SETTINGS).fetch_one(executor).await.unwrap()
}

/// Builds a claim for the consumer `tests`.
pub(crate) fn claim(key: &str) -> Claim {
    claim_for("tests", key)
}

/// Builds a claim that can be replayed as it is, and given a `sequence`.
pub(crate) fn claim_for(consumer: &'static str, key: impl KeyPart) -> Claim {
    Claim::new(consumer, key).unwrap().ties(Ties::Skip).allow_replay_without_sender()
}

/// Delivers a message to a handler.
pub(crate) async fn deliver_to<F>(pool: &Pool<Db>, key: &str, handler: F) -> sqlx::Result<Outcome<()>>
where
    F: AsyncFnOnce(&mut Tx<'_>) -> sqlx::Result<()>,
{
    deliver(pool, &claim(key), handler).await
}

/// Claims a message in `tx` without any effect, and returns whether it was new.
pub(crate) async fn claim_in(tx: &mut Tx<'_>, claim: &Claim) -> sqlx::Result<bool> {
    Ok(Box::pin(join(tx, claim, async |_| Ok::<_, sqlx::Error>(()))).await?.is_processed())
}

/// Delivers eight overlapping copies of a message, retries their transient errors, and counts those that are processed.
pub(crate) async fn processed_copies(deliver: impl AsyncFn() -> sqlx::Result<Outcome<()>>) -> usize {
    let copies = (0..8).map(async |_| {
        for _ in 0..20 {
            match deliver().await {
                Err(error) if is_transient(&error) => {}
                result => return result.unwrap(),
            }
        }
        deliver().await.unwrap()
    });
    join_all(copies).await.iter().filter(|outcome| outcome.is_processed()).count()
}

/// Inserts a row into `effects`.
pub(crate) async fn record(tx: &mut Tx<'_>, id: &str) -> sqlx::Result<()> {
    let sql = format!("INSERT INTO effects VALUES ('{}')", id.replace('\'', "''"));
    tx.execute(AssertSqlSafe(sql)).await.map(drop)
}

/// Returns a random generator and prints its seed. Set `SEED` to reproduce a failure.
pub(crate) fn random() -> fastrand::Rng {
    let seed = env::var("SEED").map_or_else(|_| fastrand::u64(..), |seed| seed.parse().unwrap());
    eprintln!("SEED={seed}");
    fastrand::Rng::with_seed(seed)
}

/// Polls a future at most `polls` times, then drops it. Returns `None` if it did not finish.
pub(crate) async fn drop_after<F: Future>(polls: usize, future: F) -> Option<F::Output> {
    let (mut future, mut left) = (pin!(future), polls);
    poll_fn(|context| {
        if left == 0 {
            return Poll::Ready(None);
        }
        left -= 1;
        match future.as_mut().poll(context) {
            Poll::Pending if left == 0 => Poll::Ready(None),
            polled => polled.map(Some),
        }
    })
    .await
}
