//! The rule on locks that the body releases, and the locks that the guide gives instead.

use std::cell::Cell;
use std::sync::Arc;

use idempotent_runtime::{Claim, Database, Isolation, Outcome, deliver, join, migrate};
use servers::{Server, eventually};
use sqlx::postgres::PgAdvisoryLock;
use sqlx::{AssertSqlSafe, Connection as _, Executor, MySql, PgTransaction, Pool, Postgres, Transaction};
use tokio::sync::{Mutex, Notify};

use crate::harness::fixture::{Fixture, code_spans, page, section};

/// Who takes the lock, and with which statements.
#[derive(Clone, Copy, Debug)]
enum Lock {
    ReleasedByBody { acquire: &'static str, release: &'static str },
    ReleasedByCaller { acquire: &'static str, release: &'static str },
    UntilCommit { acquire: &'static str },
}

struct Service<DB: Database> {
    pool: Pool<DB>,
    /// Selects a row while a session waits for a lock.
    find_waiter: &'static str,
}

impl<DB: Database> Service<DB>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    async fn new(url: &str, find_waiter: &'static str) -> Self {
        let pool = Pool::<DB>::connect(url).await.unwrap();
        migrate(&pool).await.unwrap();
        pool.execute("CREATE TABLE members (id int); CREATE TABLE locks (id int PRIMARY KEY)").await.unwrap();
        Self { pool, find_waiter }
    }

    /// Finds or creates the member. The body ends by awaiting `last_step`.
    async fn handle(
        &self,
        lock: Lock,
        event: &str,
        last_step: impl Future<Output = sqlx::Result<()>>,
    ) -> sqlx::Result<Outcome<()>> {
        let claim = Claim::new("members", event)?;
        let body = async |tx: &mut Transaction<'_, DB>| {
            if let Lock::ReleasedByBody { acquire, .. } | Lock::UntilCommit { acquire } = lock {
                tx.execute(acquire).await?;
            }
            if tx.fetch_all("SELECT id FROM members").await?.is_empty() {
                tx.execute("INSERT INTO members VALUES (7)").await?;
            }
            if let Lock::ReleasedByBody { release, .. } = lock {
                tx.execute(release).await?;
            }
            last_step.await
        };
        let Lock::ReleasedByCaller { acquire, release } = lock else {
            return deliver(&self.pool, &claim, body).await;
        };

        let mut connection = self.pool.acquire().await?;
        connection.execute(acquire).await?;
        let mut tx = connection.begin().await?;
        let result = join(&mut tx, &claim, body).await;
        let ended = if result.is_ok() { tx.commit().await } else { tx.rollback().await };
        connection.execute(release).await?;
        ended.and(result)
    }

    /// Delivers a second event just before the first returns `first_result`, redelivers both, and counts the members.
    async fn race(&self, lock: Lock, first_result: sqlx::Result<()>) -> usize {
        self.pool.execute("DELETE FROM members; DELETE FROM processed_messages").await.unwrap();
        let first_fails = first_result.is_err();
        let start_second = Notify::new();
        let second_is_done = Cell::new(false);
        let first = self.handle(lock, "first", async {
            start_second.notify_one();
            eventually("the second delivery is done or blocked", async || {
                second_is_done.get() || !self.pool.fetch_all(self.find_waiter).await.unwrap().is_empty()
            })
            .await;
            first_result
        });
        let second = async {
            start_second.notified().await;
            assert!(self.handle(lock, "second", async { Ok(()) }).await.unwrap().is_processed());
            second_is_done.set(true);
        };
        let (first, ()) = tokio::join!(first, second);
        assert_eq!(first.is_err(), first_fails, "{lock:?}: {first:?}");

        for (event, runs) in [("first", first_fails), ("second", false)] {
            assert_eq!(self.handle(lock, event, async { Ok(()) }).await.unwrap().is_processed(), runs, "{lock:?}");
        }
        self.pool.fetch_all("SELECT id FROM members").await.unwrap().len()
    }

    async fn assert_holds(&self, lock: Lock) {
        // An upsert creates its row in the first race, and finds it in the others.
        for first_result in [Ok(()), Ok(()), Err(sqlx::Error::RowNotFound)] {
            assert_eq!(self.race(lock, first_result).await, 1, "{lock:?}");
        }
    }
}

#[tokio::test]
async fn only_a_lock_that_lasts_until_the_commit_holds_on_postgres() {
    let server = Server::own_postgres().await;
    let database = server.database().await;
    let service = Service::<Postgres>::new(database.url(), "SELECT 1 FROM pg_locks WHERE NOT granted").await;

    let (acquire, release) = ("SELECT pg_advisory_lock(7)", "SELECT pg_advisory_unlock(7)");
    assert_eq!(service.race(Lock::ReleasedByBody { acquire, release }, Ok(())).await, 2);
    service.assert_holds(Lock::ReleasedByCaller { acquire, release }).await;
    for acquire in [
        "SELECT pg_advisory_xact_lock(7)",
        "INSERT INTO locks VALUES (7) ON CONFLICT (id) DO UPDATE SET id = 7",
        "SELECT id FROM locks WHERE id = 7 FOR UPDATE",
    ] {
        service.assert_holds(Lock::UntilCommit { acquire }).await;
    }

    // At this level, the claim's statement takes the snapshot before the body can lock.
    let options = (*service.pool.connect_options()).clone();
    let options = options.options([("default_transaction_isolation", "repeatable read")]);
    let service = Service::<Postgres> { pool: Pool::connect_lazy_with(options), ..service };
    for acquire in ["SELECT pg_advisory_xact_lock(7)", "SELECT id FROM locks WHERE id = 7 FOR UPDATE"] {
        assert_eq!(service.race(Lock::UntilCommit { acquire }, Ok(())).await, 2, "{acquire}");
    }
    service.assert_holds(Lock::ReleasedByCaller { acquire, release }).await;
}

#[tokio::test]
async fn only_a_lock_that_lasts_until_the_commit_holds_on_mariadb() {
    let find_waiter = "
        SELECT 1 FROM information_schema.processlist WHERE state = 'User lock'
        UNION SELECT 1 FROM information_schema.global_status
        WHERE variable_name = 'INNODB_ROW_LOCK_CURRENT_WAITS' AND variable_value > 0";
    let server = Server::own_mariadb().await;
    let database = server.database().await;
    let service = Service::<MySql>::new(database.url(), find_waiter).await;

    let (acquire, release) = ("SELECT GET_LOCK('member', 120)", "SELECT RELEASE_LOCK('member')");
    assert_eq!(service.race(Lock::ReleasedByBody { acquire, release }, Ok(())).await, 2);
    service.assert_holds(Lock::ReleasedByCaller { acquire, release }).await;
    for acquire in
        ["INSERT INTO locks VALUES (7) ON DUPLICATE KEY UPDATE id = 7", "SELECT id FROM locks WHERE id = 7 FOR UPDATE"]
    {
        service.assert_holds(Lock::UntilCommit { acquire }).await;
    }
}

/// Calls a `join` body that locks, and finds or creates the member.
async fn join_member(tx: &mut Transaction<'_, MySql>, event: &str, find: &'static str) -> sqlx::Result<()> {
    let body = async |tx: &mut Transaction<'_, MySql>| {
        tx.execute("INSERT INTO locks VALUES (7) ON DUPLICATE KEY UPDATE id = 7").await?;
        if tx.fetch_all(find).await?.is_empty() {
            tx.execute("INSERT INTO members VALUES (7)").await?;
        }
        Ok::<_, sqlx::Error>(())
    };
    assert!(join(tx, &Claim::new("members", event)?, body).await?.is_processed());
    Ok(())
}

#[tokio::test]
async fn a_callers_earlier_read_defeats_the_lock_of_a_join_body_on_mariadb() {
    let page = page("transactions");
    let call = code_spans(section(&page, "Locks")).find(|code| code.contains("begin_with")).unwrap();
    let read_committed = call.split('"').nth(1).unwrap();
    let database = servers::Database::mariadb().await;
    let Service { pool, .. } = Service::<MySql>::new(database.url(), "").await;
    pool.execute("INSERT INTO locks VALUES (7)").await.unwrap();
    pool.execute("CREATE VIEW grouped AS SELECT id, count(*) FROM members GROUP BY id").await.unwrap();
    let take_members = async || {
        pool.execute("DELETE FROM processed_messages").await.unwrap();
        pool.execute("DELETE FROM members").await.unwrap().rows_affected()
    };

    for find in [
        "SELECT id FROM members",
        "SELECT 1 FROM DUAL WHERE EXISTS (SELECT id FROM members) FOR UPDATE",
        "SELECT id FROM grouped FOR UPDATE",
    ] {
        // Another event commits between the caller's read and its call.
        let caller = async |tx: &mut Transaction<'_, MySql>| {
            tx.execute("SELECT id FROM locks").await?;
            let mut other = pool.begin().await?;
            join_member(&mut other, "first", find).await?;
            other.commit().await?;
            join_member(tx, "second", find).await
        };
        for (begin, members) in [("BEGIN", 2), (read_committed, 1)] {
            let mut tx = pool.begin_with(AssertSqlSafe(begin)).await.unwrap();
            caller(&mut tx).await.unwrap();
            tx.commit().await.unwrap();
            assert_eq!(take_members().await, members, "{begin}; {find}");
        }
        for (level, members) in [(Isolation::RepeatableRead, 2), (Isolation::ReadCommitted, 1)] {
            deliver(&pool, &Claim::new("outer", "second").unwrap().isolation(level), caller).await.unwrap();
            assert_eq!(take_members().await, members, "{level:?}; {find}");
        }
    }
}

#[tokio::test]
async fn a_failed_statement_leaves_the_sessions_lock_held_but_not_the_transactions() {
    let db = Fixture::new().await;
    let claim = Claim::new("members", "event").unwrap();
    let transaction_lock = async |tx: &mut PgTransaction<'_>| {
        tx.execute("SELECT pg_advisory_xact_lock(7)").await?;
        tx.execute("SELECT 1 / 0").await
    };
    deliver(&db.app, &claim, transaction_lock).await.unwrap_err();
    assert_eq!(db.count("pg_locks WHERE locktype = 'advisory'").await, 0);

    let session_lock = async |tx: &mut PgTransaction<'_>| {
        let mut guard = PgAdvisoryLock::new("member").acquire(&mut **tx).await?;
        guard.as_mut().execute("SELECT 1 / 0").await
    };
    deliver(&db.app, &claim, session_lock).await.unwrap_err();
    eventually("the pool has its connections back", async || db.app.num_idle() == db.app.size() as usize).await;
    assert_eq!(db.count("pg_locks WHERE locktype = 'advisory'").await, 1);
}

#[tokio::test]
async fn a_mutex_around_a_cancelled_call_holds_only_in_a_spawned_task() {
    let db = Fixture::new().await;
    db.execute(
        "CREATE FUNCTION gate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(7); RETURN NULL; END';
         CREATE CONSTRAINT TRIGGER slow_commit AFTER INSERT ON payments INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION gate()",
    )
    .await;
    for is_spawned in [false, true] {
        let mutex = Arc::new(Mutex::new(()));
        let (pool, shared) = (db.app.clone(), Arc::clone(&mutex));
        let call = Box::pin(async move {
            let _guard = shared.lock().await;
            let claim = Claim::new("members", u8::from(is_spawned))?;
            deliver(&pool, &claim, async |tx| tx.execute("INSERT INTO payments (cents) VALUES (1)").await.map(drop))
                .await
        });
        let caller = async { if is_spawned { tokio::spawn(call).await.unwrap() } else { call.await } };

        let gate = db.owner.begin_with("BEGIN; SELECT pg_advisory_xact_lock(7)").await.unwrap();
        let before = db.count("payments").await;
        let is_committing = async || db.count("pg_locks WHERE locktype = 'advisory' AND NOT granted").await == 1;
        tokio::select! {
            result = caller => panic!("{result:?}"),
            () = eventually("the call is committing", is_committing) => {}
        }
        assert_eq!(mutex.try_lock().is_err(), is_spawned);
        gate.rollback().await.unwrap();
        eventually("the cancelled call commits", async || db.count("payments").await == before + 1).await;
    }
}
