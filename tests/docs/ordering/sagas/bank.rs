//! A service that takes part in sagas. Its action debits an account, and its compensation refunds the debit.

use std::future::ready;

use idempotent_runtime::{idempotent, is_transient, migrate};
use servers::{Database, eventually};
use sqlx::{Pool, Transaction};

use super::engine::Engine;

pub(super) const ACTION: i64 = 1;
pub(super) const COMPENSATION: i64 = 2;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Step {
    pub(super) saga: usize,
    pub(super) name: &'static str,
    pub(super) number: i64,
    pub(super) cents: i64,
}

impl Step {
    pub(super) fn compensation(self) -> Self {
        Self { number: COMPENSATION, ..self }
    }

    /// The `FROM` clause for the row in which the action records its work.
    fn row(&self) -> String {
        format!("debits WHERE saga = {} AND name = '{}'", self.saga, self.name)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Design {
    /// As the guide says.
    OneHandler,
    HandlerForEach,
}

/// What a body awaits after its work, so that a test can hold its transaction open or make it fail.
pub(super) trait Ending: Future<Output = sqlx::Result<()>> {}

impl<F: Future<Output = sqlx::Result<()>>> Ending for F {}

async fn debit<DB: Engine>(tx: &mut Transaction<'_, DB>, step: &Step) -> sqlx::Result<()> {
    let Step { saga, name, cents, .. } = step;
    if DB::execute(tx, &format!("UPDATE account SET cents = cents - {cents} WHERE cents >= {cents}")).await? == 0 {
        // A refusal.
        return Ok(());
    }
    DB::execute(tx, &format!("INSERT INTO debits VALUES ({saga}, '{name}', {cents})")).await.map(drop)
}

async fn refund<DB: Engine>(tx: &mut Transaction<'_, DB>, step: &Step) -> sqlx::Result<()> {
    if let Some(cents) = DB::number(tx, &format!("SELECT cents FROM {}", step.row())).await? {
        DB::execute(tx, &format!("UPDATE account SET cents = cents + {cents}")).await?;
        DB::execute(tx, &format!("DELETE FROM {}", step.row())).await?;
    }
    Ok(())
}

#[idempotent(consumer = "sagas.step", sequence(entity = "{step.saga}/{step.name}", number = "step.number"))]
async fn on_step<DB: Engine>(tx: &mut Transaction<'_, DB>, step: &Step, ending: impl Ending) -> sqlx::Result<()> {
    if step.number == ACTION {
        debit(tx, step).await?;
    } else {
        refund(tx, step).await?;
    }
    ending.await
}

#[idempotent(consumer = "sagas.action", key = "{step.saga}/{step.name}")]
async fn on_action<DB: Engine>(tx: &mut Transaction<'_, DB>, step: &Step, ending: impl Ending) -> sqlx::Result<()> {
    debit(tx, step).await?;
    ending.await
}

#[idempotent(consumer = "sagas.compensation", key = "{step.saga}/{step.name}")]
async fn on_compensation<DB: Engine>(tx: &mut Transaction<'_, DB>, step: &Step) -> sqlx::Result<()> {
    refund(tx, step).await
}

pub(super) struct Bank<DB: Engine> {
    pub(super) pool: Pool<DB>,
    design: Design,
}

impl<DB: Engine> Bank<DB> {
    /// Starts an instance of the service, with a pool of its own.
    pub(super) fn new(database: &Database, design: Design) -> Self {
        Self { pool: Pool::connect_lazy(database.url()).unwrap(), design }
    }

    /// Creates the tables, with an empty account.
    pub(super) async fn create_database() -> Database {
        let database = DB::create().await;
        let bank = Self::new(&database, Design::OneHandler);
        migrate(&bank.pool).await.unwrap();
        bank.execute(
            "CREATE TABLE account (cents bigint NOT NULL);
             CREATE TABLE debits (saga integer, name varchar(20), cents bigint NOT NULL, PRIMARY KEY (saga, name));
             INSERT INTO account VALUES (0)",
        )
        .await;
        database
    }

    pub(super) async fn attempt(&self, step: &Step, ending: impl Ending) -> sqlx::Result<()> {
        match (self.design, step.number) {
            (Design::OneHandler, _) => on_step(&self.pool, step, ending).await.map(drop),
            (Design::HandlerForEach, ACTION) => on_action(&self.pool, step, ending).await.map(drop),
            (Design::HandlerForEach, _) => on_compensation(&self.pool, step).await.map(drop),
        }
    }

    /// Delivers the message, again after contention. Returns the answer for the orchestrator: whether the step is in effect.
    pub(super) async fn deliver(&self, step: &Step) -> bool {
        eventually("the message is acknowledged", async || {
            let result = self.attempt(step, ready(Ok(()))).await;
            result.inspect_err(|error| assert!(is_transient(error), "{error}")).is_ok()
        })
        .await;
        self.number(&format!("SELECT cents FROM {}", step.row())).await.is_some()
    }

    pub(super) async fn balance(&self) -> i64 {
        self.number("SELECT cents FROM account").await.unwrap()
    }

    pub(super) async fn set_balance(&self, cents: i64) {
        self.execute(&format!("UPDATE account SET cents = {cents}")).await;
    }

    async fn execute(&self, sql: &str) {
        DB::execute(&mut self.pool.acquire().await.unwrap(), sql).await.unwrap();
    }

    async fn number(&self, sql: &str) -> Option<i64> {
        DB::number(&mut self.pool.acquire().await.unwrap(), sql).await.unwrap()
    }
}
