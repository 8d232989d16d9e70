//! Messages that carry the steps of their handler.

use std::any::Any;
use std::cell::Cell;
use std::io;

use idempotent_runtime::{Claim, dead_letter, join};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection};

use crate::suite::harness::{Tx, claim, drop_after, record};

/// Violates the foreign key, which may be deferred.
pub(super) const INSERT_ORPHAN: &str = "INSERT INTO orders VALUES (404)";
pub(super) const VIOLATE_UNIQUE: &str = "INSERT INTO customers VALUES (1)";
// Only MySQL and MariaDB read the `LIMIT`, which `sql_safe_updates` requires of a statement without a key.
pub(super) const VIOLATE_CHECK: &str = "UPDATE stock SET items = -1 /*! LIMIT 1 */";
pub(super) const RESTOCK: &str = "UPDATE stock SET items = items + 1 /*! LIMIT 1 */";

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Records an effect under the message's key.
    Write,
    Sql(&'static str),
    /// Adds the number of effects to the handler's value.
    CountEffects,
    /// Takes an item from the stock, or fails with a dead letter.
    TakeItem,
    /// Fails with a retryable error.
    Fail,
    /// Fails with a dead letter.
    Reject,
    /// Panics with the message's key.
    Panic,
    /// Runs steps in a nested transaction and commits it.
    Nested(Vec<Step>),
    /// Runs steps in a `join` handler with this key.
    Join(u8, Vec<Step>),
    /// Runs steps and ignores their error.
    Catch(Vec<Step>),
    OnFirstRun(Vec<Step>),
    OnLaterRuns(Vec<Step>),
    /// Drops a nested `begin()` halfway, as a timeout does. On PostgreSQL, sqlx then rolls back the outer transaction.
    AbandonBegin,
    /// Sends a statement and does not wait for its reply.
    AbandonQuery(&'static str),
    /// Drops a query while it is being prepared. On MySQL, sqlx then misreads the replies that follow.
    AbandonPrepare,
    /// Drops PostgreSQL's `COPY` halfway, after which sqlx matches replies to the wrong requests.
    AbandonCopy,
}

#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) key: String,
    pub(super) entity: Option<u8>,
    pub(super) claim: Claim,
    pub(super) steps: Vec<Step>,
    pub(super) runs: Cell<u32>,
    /// Makes the handler return `Ok` as soon as a nested `begin()` has failed.
    pub(super) stops_at_failed_begin: Cell<bool>,
    /// Whether its last run ended for that reason.
    pub(super) has_stopped: Cell<bool>,
}

impl Message {
    pub(super) fn new(key: &str, steps: impl Into<Vec<Step>>) -> Self {
        Self {
            key: key.to_owned(),
            entity: None,
            claim: claim(key),
            steps: steps.into(),
            runs: Cell::new(0),
            stops_at_failed_begin: Cell::new(false),
            has_stopped: Cell::new(false),
        }
    }

    pub(super) fn good(key: &str) -> Self {
        Self::new(key, [Step::Write])
    }

    pub(super) fn sequence(self, entity: u8, number: i64) -> Self {
        Self { entity: Some(entity), claim: self.claim.sequence(entity, number), ..self }
    }

    /// Identifies the message by its number alone.
    pub(super) fn offset(self, entity: u8, number: i64) -> Self {
        Self { entity: Some(entity), claim: Claim::in_sequence("tests", entity, number).unwrap(), ..self }
    }

    pub(super) fn fingerprint(self, content: u8) -> Self {
        Self { claim: self.claim.fingerprint(content), ..self }
    }

    /// Runs the steps. Returns the number of this run, followed by what the steps read.
    pub(super) async fn handle(&self, tx: &mut Tx<'_>) -> sqlx::Result<Vec<i64>> {
        self.runs.update(|runs| runs + 1);
        self.has_stopped.set(false);
        let mut value = vec![self.runs.get().into()];
        let result = self.run_steps(tx, &self.steps, &mut value).await;
        if self.has_stopped.get() { Ok(value) } else { result.map(|()| value) }
    }

    async fn run_steps(&self, tx: &mut Tx<'_>, steps: &[Step], value: &mut Vec<i64>) -> sqlx::Result<()> {
        for step in steps {
            Box::pin(self.run_step(tx, step, value)).await?;
            if self.has_stopped.get() {
                return Err(sqlx::Error::BeginFailed);
            }
        }
        Ok(())
    }

    async fn run_step(&self, tx: &mut Tx<'_>, step: &Step, value: &mut Vec<i64>) -> sqlx::Result<()> {
        let key = &self.key;
        match step {
            Step::Write => record(tx, key).await?,
            Step::Sql(sql) => _ = tx.execute(*sql).await?,
            Step::CountEffects => value.push(fetch_number(tx, "SELECT count(*) FROM effects").await?),
            Step::TakeItem => {
                if fetch_number(tx, "SELECT items FROM stock").await? == 0 {
                    return Err(dead_letter(format!("{key} is sold out")));
                }
                tx.execute("UPDATE stock SET items = items - 1 /*! LIMIT 1 */").await?;
            }
            Step::Fail => return Err(io::Error::other(format!("{key} failed")).into()),
            Step::Reject => return Err(dead_letter(format!("{key} is malformed"))),
            // Unlike `panic!`, this prints nothing.
            Step::Panic => std::panic::resume_unwind(Box::new(key.clone())),
            Step::Nested(steps) => {
                let begun = tx.begin().await;
                self.has_stopped.set(begun.is_err() && self.stops_at_failed_begin.get());
                let mut nested = begun?;
                self.run_steps(&mut nested, steps, value).await?;
                nested.commit().await?;
            }
            Step::Join(key, steps) => {
                let claim = Claim::new("tests.joined", key)?;
                let outcome = join(tx, &claim, async |tx| self.run_steps(tx, steps, value).await).await?;
                value.push(outcome.is_processed().into());
            }
            Step::Catch(steps) => _ = self.run_steps(tx, steps, value).await,
            Step::OnFirstRun(steps) if self.runs.get() == 1 => self.run_steps(tx, steps, value).await?,
            Step::OnLaterRuns(steps) if self.runs.get() > 1 => self.run_steps(tx, steps, value).await?,
            Step::OnFirstRun(_) | Step::OnLaterRuns(_) => {}
            Step::AbandonBegin => {
                while let Some(nested) = drop_after(1, tx.begin()).await {
                    nested?.commit().await?;
                }
            }
            Step::AbandonQuery(sql) => _ = drop_after(1, tx.execute(*sql)).await,
            Step::AbandonPrepare => {
                // The comment makes it a new statement.
                let sql = AssertSqlSafe(format!("SELECT id FROM effects /* {} */", fastrand::u64(..)));
                let _ = drop_after(1, sqlx::query(sql).execute(&mut **tx)).await;
            }
            Step::AbandonCopy => abandon_copy(&mut **tx).await?,
        }
        Ok(())
    }
}

async fn fetch_number(tx: &mut Tx<'_>, sql: &'static str) -> sqlx::Result<i64> {
    sqlx::query_scalar(sql).fetch_one(&mut **tx).await
}

async fn abandon_copy(connection: &mut dyn Any) -> sqlx::Result<()> {
    let connection: &mut PgConnection = connection.downcast_mut().expect("only PostgreSQL has COPY");
    loop {
        let mut copy = connection.copy_in_raw("COPY effects FROM STDIN").await?;
        copy.send(&b""[..]).await?;
        if drop_after(1, copy.finish()).await.is_none() {
            return connection.execute("SELECT 1").await.map(drop);
        }
    }
}
