//! Calls the handler for each kind of message, as an application would, and sometimes cancels the call.

use std::io;
use std::time::Duration;

use idempotent_runtime::{Disposition, Error, Outcome, per_message};
use sqlx::Pool;
use tokio::time::timeout;

use crate::backend::Backend;
use crate::log::Log;
use crate::message::{Kind, Message};
use crate::{handlers, imports, payouts};

/// What a successful delivery returned.
pub(crate) struct Ack {
    pub(crate) outcome: &'static str,
    pub(crate) value: Option<u32>,
}

impl From<Outcome<u32>> for Ack {
    fn from(outcome: Outcome<u32>) -> Self {
        Self { outcome: outcome.as_str(), value: outcome.value() }
    }
}

pub(crate) struct Caller<'a, DB: Backend> {
    pub(crate) pool: &'a Pool<DB>,
    pub(crate) log: &'a Log,
}

impl<DB: Backend> Caller<'_, DB> {
    pub(crate) async fn call_single(&self, message: &Message) -> sqlx::Result<Outcome<u32>> {
        let Self { pool, log } = *self;
        match message.kind() {
            Kind::Single => self.maybe_cancel(handlers::transfer(pool, message, log)).await,
            Kind::Sequence => self.maybe_cancel(handlers::in_order(pool, message, log)).await,
            Kind::Covered => self.maybe_cancel(handlers::covered(pool, message, log)).await,
            Kind::Payment => self.maybe_cancel(handlers::pay(pool, message, log)).await,
            Kind::Consecutive => self.maybe_cancel(handlers::consecutive(pool, message, log)).await,
            Kind::KeylessConsecutive => self.maybe_cancel(handlers::keyless(pool, message, log)).await,
            Kind::Payout => self.maybe_cancel(payouts::payout(pool, message, log)).await,
            Kind::CarelessPayout => self.maybe_cancel(self.pay_carelessly(message)).await,
            Kind::Import => self.maybe_cancel(imports::import(pool, message, log)).await,
            Kind::Join | Kind::JoinedPayment | Kind::JoinedConsecutive | Kind::JoinedPayout | Kind::JoinedImport => {
                self.join(message).await
            }
            Kind::Each | Kind::Batch | Kind::SequenceBatch => unreachable!("this kind arrives only in batches"),
        }
    }

    pub(crate) async fn call_batch(&self, kind: Kind, messages: &[Message]) -> sqlx::Result<Vec<sqlx::Result<Ack>>> {
        self.maybe_cancel(Box::pin(self.run_batch(kind, messages))).await
    }

    async fn run_batch(&self, kind: Kind, messages: &[Message]) -> sqlx::Result<Vec<sqlx::Result<Ack>>> {
        let Self { pool, log } = *self;
        let batch = match kind {
            Kind::Each => {
                let outcomes = handlers::each(pool, messages.to_vec(), log).await?.outcomes;
                return Ok(outcomes.iter().map(|outcome| Ok(Ack { outcome: outcome.as_str(), value: None })).collect());
            }
            Kind::Batch => handlers::transfer_batch(pool, messages, log).await,
            Kind::SequenceBatch => handlers::in_order_batch(pool, messages, log).await,
            Kind::Covered => handlers::covered_batch(pool, messages, log).await,
            Kind::Payment => handlers::pay_batch(pool, messages, log).await,
            Kind::Consecutive => handlers::consecutive_batch(pool, messages, log).await,
            Kind::KeylessConsecutive => handlers::keyless_batch(pool, messages, log).await,
            Kind::Payout => payouts::payout_batch(pool, messages, log).await,
            Kind::Import => imports::import_batch(pool, messages, log).await,
            _ => unreachable!("this kind arrives only singly"),
        };
        Ok(per_message(batch)?.map(|result| result.map(Ack::from)).collect())
    }

    /// Logs the runs that the library asks to repeat, unless it has lost the connection and cannot know what they wrote.
    async fn pay_carelessly(&self, message: &Message) -> sqlx::Result<Outcome<u32>> {
        let run = fastrand::u32(..);
        let result = payouts::careless_payout(self.pool, message, run, self.log).await;
        if let Err(error) = &result
            && Disposition::of(error) == Disposition::Retry
            && !matches!(Error::find(error), Some(Error::CommitUnknown { .. }))
        {
            self.log.write(message.id, format!("retry {run}"));
        }
        result
    }

    /// Runs the handler in a transaction that has already written a row, and commits even if the handler failed.
    async fn join(&self, message: &Message) -> sqlx::Result<Outcome<u32>> {
        let call = fastrand::i64(0..);
        let mut tx = self.pool.begin().await?;
        DB::run_sql(&mut tx, format!("INSERT INTO callers VALUES ({call})")).await?;
        let reply = DB::fetch_numbers(&mut tx, format!("SELECT {call}")).await?;
        if reply != [call] {
            self.log.write(message.id, format!("wrong-reply {reply:?} instead of {call}"));
        }
        let result = match message.kind() {
            Kind::JoinedPayment => self.maybe_cancel(handlers::pay_joined(&mut tx, message, self.log)).await,
            Kind::JoinedConsecutive => {
                self.maybe_cancel(handlers::consecutive_joined(&mut tx, message, self.log)).await
            }
            Kind::JoinedPayout => self.maybe_cancel(payouts::payout_joined(&mut tx, message, self.log)).await,
            // Not cancelled: during a `COPY`, that spoils the caller's connection, as it does without the library.
            Kind::JoinedImport => imports::import_joined(&mut tx, message, self.log).await,
            _ => self.maybe_cancel(handlers::joined(&mut tx, message, self.log)).await,
        };
        let is_usable = match &result {
            Ok(_) | Err(sqlx::Error::RowNotFound) => true,
            Err(error) => matches!(
                Error::find(error),
                Some(
                    Error::InProgress { .. }
                        | Error::FingerprintMismatch { .. }
                        | Error::Expired { .. }
                        | Error::SequenceGap { .. }
                )
            ),
        };
        // Some callers roll back after a success, which must undo the claim too.
        if !is_usable || fastrand::u8(..10) == 0 {
            self.log.write(message.id, format!("caller-rollback {call}"));
            return result.and(Err(io::Error::other("the caller rolled back").into()));
        }
        tx.commit().await?;
        self.log.write(message.id, format!("caller-commit {call}"));
        result
    }

    /// Gives one call in ten a timeout short enough to interrupt it.
    async fn maybe_cancel<T>(&self, call: impl Future<Output = sqlx::Result<T>>) -> sqlx::Result<T> {
        let limit = if fastrand::u8(..10) == 0 { fastrand::u64(..30) } else { 60_000 };
        timeout(Duration::from_millis(limit), call).await.unwrap_or_else(|elapsed| {
            self.log.write('-', "cancel");
            Err(io::Error::from(elapsed).into())
        })
    }
}
