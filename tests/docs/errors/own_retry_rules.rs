//! A service that had retry rules of its own before its handler was converted.

use std::assert_matches;

use futures_util::future::join_all;
use idempotent_runtime::{Disposition, Error, idempotent, migrate};
use servers::{Cut, Database, Proxy};
use sqlx::{AssertSqlSafe, Executor, MySql, Pool, Postgres, Transaction};

const CALLERS: usize = 16;
const MAX_ATTEMPTS: usize = 2 * CALLERS;
const WRITE: &str = "INSERT INTO effects";

/// Decides whether the caller tries again.
fn own_rule(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Io(_) => true,
        sqlx::Error::Database(error) => error.code().as_deref() == Some("40001"),
        _ => false,
    }
}

#[derive(Clone, Copy, Debug)]
enum Handler {
    HandWritten,
    Converted,
    Joined,
}

#[derive(Debug)]
struct Call {
    attempts: usize,
    result: sqlx::Result<()>,
}

async fn write<DB: sqlx::Database>(tx: &mut Transaction<'_, DB>, id: usize) -> sqlx::Result<()>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    tx.execute(AssertSqlSafe(format!("{WRITE} VALUES ({id})"))).await.map(drop)
}

#[idempotent(consumer = "retries.converted", key = "{id}")]
async fn converted<DB: idempotent_runtime::Database>(tx: &mut Transaction<'_, DB>, id: usize) -> sqlx::Result<()>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    write(tx, id).await
}

#[idempotent(consumer = "retries.joined", key = "{id}", join)]
async fn joined<DB: idempotent_runtime::Database>(tx: &mut Transaction<'_, DB>, id: usize) -> sqlx::Result<()>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    write(tx, id).await
}

struct Service<DB: sqlx::Database> {
    pool: Pool<DB>,
    database: Database,
}

impl<DB: idempotent_runtime::Database> Service<DB>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    async fn without_the_librarys_tables(database: Database) -> Self {
        let pool = Pool::<DB>::connect(database.url()).await.unwrap();
        pool.execute("CREATE TABLE effects (id integer)").await.unwrap();
        Self { pool, database }
    }

    async fn new(database: Database) -> Self {
        let service = Self::without_the_librarys_tables(database).await;
        migrate(&service.pool).await.unwrap();
        service
    }

    async fn attempt(pool: &Pool<DB>, handler: Handler, id: usize) -> sqlx::Result<()> {
        match handler {
            Handler::HandWritten => {
                let mut tx = pool.begin().await?;
                write(&mut tx, id).await?;
                tx.commit().await
            }
            Handler::Converted => converted(pool, id).await.map(drop),
            Handler::Joined => {
                let mut tx = pool.begin().await?;
                joined(&mut tx, id).await?;
                tx.commit().await
            }
        }
    }

    /// The service's retry loop.
    async fn call(pool: &Pool<DB>, handler: Handler, id: usize) -> Call {
        let mut attempts = 1;
        loop {
            match Self::attempt(pool, handler, id).await {
                Err(error) if own_rule(&error) && attempts < MAX_ATTEMPTS => attempts += 1,
                result => return Call { attempts, result },
            }
        }
    }

    /// Delivers a new message for each caller at once, and cuts every caller's first connection.
    async fn call_with_cuts(&self, handler: Handler, cut: Cut) -> Vec<Call> {
        self.pool.execute("DELETE FROM effects; DELETE FROM processed_messages").await.unwrap();
        let caller = async |id| {
            let proxy = Proxy::start(self.database.url()).await;
            let pool = Pool::<DB>::connect(proxy.url()).await.unwrap();
            proxy.cut(cut);
            Self::call(&pool, handler, id).await
        };
        join_all((0..CALLERS).map(caller)).await
    }

    async fn rows(&self, select: &'static str) -> usize {
        self.pool.fetch_all(select).await.unwrap().len()
    }

    async fn assert_takes_effect_once(&self, handler: Handler, cut: Cut) {
        for call in self.call_with_cuts(handler, cut).await {
            // On MariaDB, retries that wait for their cut connections' claims can deadlock, and then need another attempt.
            assert_matches!(call, Call { attempts: 2.., result: Ok(()) }, "{handler:?}, {cut:?}: {call:?}");
        }
        assert_eq!(self.rows("SELECT id FROM effects").await, CALLERS, "{handler:?}, {cut:?}");
        assert_eq!(self.rows("SELECT DISTINCT id FROM effects").await, CALLERS, "{handler:?}, {cut:?}");
    }

    async fn check_a_cut_at_commit(&self) {
        self.assert_takes_effect_once(Handler::HandWritten, Cut::Before("COMMIT")).await;
        for handler in [Handler::Converted, Handler::Joined] {
            self.assert_takes_effect_once(handler, Cut::Before("COMMIT")).await;
            self.assert_takes_effect_once(handler, Cut::After("COMMIT")).await;
        }
    }

    async fn check_a_cut_during_the_body(&self) {
        for handler in [Handler::HandWritten, Handler::Converted, Handler::Joined] {
            self.assert_takes_effect_once(handler, Cut::After(WRITE)).await;
        }
    }

    async fn check_missing_tables(&self) {
        for handler in [Handler::Converted, Handler::Joined] {
            for call in join_all((0..CALLERS).map(|id| Self::call(&self.pool, handler, id))).await {
                assert_fails_at_once(&call, |error| matches!(error, Error::NotMigrated { .. }));
                assert_eq!(Disposition::of(&call.result.unwrap_err()), Disposition::Retry);
            }
        }
        assert_eq!(self.rows("SELECT id FROM effects").await, 0);
    }
}

#[track_caller]
fn assert_fails_at_once(call: &Call, is_expected: fn(&Error) -> bool) {
    let error = call.result.as_ref().unwrap_err();
    assert!(call.attempts == 1 && Error::find(error).is_some_and(is_expected), "{call:?}");
}

#[tokio::test]
async fn the_services_rule_retries_a_cut_at_commit() {
    Service::<Postgres>::new(Database::postgres().await).await.check_a_cut_at_commit().await;
    Service::<MySql>::new(Database::mariadb().await).await.check_a_cut_at_commit().await;
}

#[tokio::test]
async fn the_services_rule_retries_a_cut_during_the_body() {
    Service::<Postgres>::new(Database::postgres().await).await.check_a_cut_during_the_body().await;
    Service::<MySql>::new(Database::mariadb().await).await.check_a_cut_during_the_body().await;
}

#[tokio::test]
async fn missing_tables_are_left_to_a_redelivery_and_not_retried_in_the_loop() {
    Service::<Postgres>::without_the_librarys_tables(Database::postgres().await).await.check_missing_tables().await;
    Service::<MySql>::without_the_librarys_tables(Database::mariadb().await).await.check_missing_tables().await;
}
