//! The cases of a transaction that ends early, from the reference of `LossCause`, that
//! the suite's `outlived` tests leave out.

use std::assert_matches;

use futures_util::FutureExt as _;
use idempotent_runtime::{Claim, Disposition, Error, dead_letter, deliver, join, migrate};
use servers::Database;
use sqlx::{Connection as _, Executor, MySql, Pool, Postgres, Sqlite, Transaction};

const WRITE: &str = "INSERT INTO effects VALUES (1)";

struct Service<DB: sqlx::Database> {
    pool: Pool<DB>,
    claim: Claim,
    _database: Database,
}

impl<DB: idempotent_runtime::Database> Service<DB>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    async fn new(database: Database) -> Self {
        let pool = Pool::<DB>::connect(database.url()).await.unwrap();
        migrate(&pool).await.unwrap();
        pool.execute("CREATE TABLE effects (id integer)").await.unwrap();
        Self { pool, claim: Claim::new("ended", 1).unwrap(), _database: database }
    }

    async fn effects(&self) -> usize {
        self.pool.fetch_all("SELECT id FROM effects").await.unwrap().len()
    }

    /// Ends the transaction in a way that lets later writes commit.
    async fn end(tx: &mut Transaction<'_, DB>) -> sqlx::Result<()> {
        if DB::NAME == "MySQL" {
            // Repeat until one is cancelled before its reply arrives.
            while tx.begin().now_or_never().is_some() {}
            return Ok(());
        }
        tx.execute("ROLLBACK").await.map(drop)
    }

    async fn write_after_the_end(tx: &mut Transaction<'_, DB>, result: sqlx::Result<()>) -> sqlx::Result<()> {
        Self::end(tx).await?;
        if DB::NAME == "MySQL" {
            // Autocommit is off, so it takes a nested transaction.
            let mut nested = tx.begin().await?;
            nested.execute(WRITE).await?;
            nested.commit().await?;
        } else {
            tx.execute(WRITE).await?;
        }
        result
    }

    async fn assert_ok_is_a_dead_letter_without_a_write(&self) {
        let error = deliver(&self.pool, &self.claim, async |tx| Self::end(tx).await).await.unwrap_err();
        assert_lost(&error, Disposition::DeadLetter);
    }

    async fn assert_err_is_retried_and_repeats_the_write(&self) {
        for attempt in 1..=2 {
            let body =
                async |tx: &mut Transaction<'_, DB>| Self::write_after_the_end(tx, Err(sqlx::Error::RowNotFound)).await;
            let error = deliver(&self.pool, &self.claim, body).await.unwrap_err();
            assert_matches!(error, sqlx::Error::RowNotFound);
            assert_eq!(self.effects().await, attempt);
        }
    }

    async fn assert_join_replaces_a_dead_letter(&self) {
        let before = self.effects().await;
        let body = async |tx: &mut Transaction<'_, DB>| {
            if DB::NAME == "MySQL" {
                // The first cancelled `begin()` undoes only the call.
                Self::end(tx).await?;
            }
            Self::write_after_the_end(tx, Err(dead_letter("bad"))).await
        };
        let error = join(&mut self.pool.begin().await.unwrap(), &self.claim, body).await.unwrap_err();
        assert_lost(&error, Disposition::Retry);
        assert_eq!(self.effects().await, before + 1);
    }

    async fn assert_cases_in_which_something_could_commit(&self) {
        self.assert_ok_is_a_dead_letter_without_a_write().await;
        self.assert_err_is_retried_and_repeats_the_write().await;
        self.assert_join_replaces_a_dead_letter().await;
    }
}

#[track_caller]
fn assert_lost(error: &sqlx::Error, disposition: Disposition) {
    assert_matches!(Error::find(error), Some(Error::TransactionLost { claim_kept: false, .. }), "{error}");
    assert_eq!(Disposition::of(error), disposition, "{error}");
}

#[tokio::test]
async fn something_could_commit_on_postgres() {
    Service::<Postgres>::new(Database::postgres().await).await.assert_cases_in_which_something_could_commit().await;
}

#[tokio::test]
async fn something_could_commit_on_mariadb() {
    Service::<MySql>::new(Database::mariadb().await).await.assert_cases_in_which_something_could_commit().await;
}

#[tokio::test]
async fn something_could_commit_on_sqlite() {
    Service::<Sqlite>::new(Database::sqlite().await).await.assert_cases_in_which_something_could_commit().await;
}

#[tokio::test]
async fn nothing_commits_after_a_rollback_among_plain_statements_on_mariadb() {
    let service = Service::<MySql>::new(Database::mariadb().await).await;
    let delivery = deliver(&service.pool, &service.claim, async |tx| {
        tx.execute("ROLLBACK").await?;
        tx.execute(WRITE).await
    });
    assert_lost(&delivery.await.unwrap_err(), Disposition::Retry);
    assert_eq!(service.effects().await, 0);
}

#[tokio::test]
async fn a_commit_or_ddl_after_that_rollback_keeps_the_write_on_mariadb() {
    for statement in ["COMMIT", "CREATE TABLE IF NOT EXISTS made (id integer)"] {
        let service = Service::<MySql>::new(Database::mariadb().await).await;
        for attempt in 1..=2 {
            let delivery = deliver(&service.pool, &service.claim, async |tx| {
                tx.execute("ROLLBACK").await?;
                tx.execute(WRITE).await?;
                tx.execute(statement).await
            });
            assert_lost(&delivery.await.unwrap_err(), Disposition::Retry);
            assert_eq!(service.effects().await, attempt, "{statement}");
        }
    }
}
