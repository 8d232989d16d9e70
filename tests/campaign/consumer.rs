//! A consumer process: delivers messages and logs every result.

use std::io;
use std::time::Duration;

use futures_util::future::join_all;
use idempotent_runtime::{Claim, Error, Outcome};
use sqlx::Pool;
use sqlx::pool::PoolOptions;
use tokio::time::{sleep, timeout};

use crate::ROUND;
use crate::handlers::{self, Backend};
use crate::log::Log;
use crate::message::{KINDS, Kind, MESSAGES, Message};

const WORKERS: usize = 7;
const BURST: u32 = 50;

#[derive(Clone, Copy)]
pub(crate) enum Phase {
    /// Deliver recent messages at random until killed.
    Faults,
    /// Deliver every message until it is acknowledged, then exit.
    Drain,
}

impl Phase {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Faults => "faults",
            Self::Drain => "drain",
        }
    }
}

pub(crate) async fn run<DB: Backend>(url: &str, seed: u32, log: &Log, phase: Phase) {
    let pool = PoolOptions::<DB>::new().max_connections(8).connect_lazy(url).expect("invalid URL");
    while let Err(error) = idempotent_runtime::migrate(&pool).await {
        log.write('-', format!("migration-error {error}"));
        sleep(Duration::from_millis(50)).await;
    }
    let consumer = Consumer { pool, seed, log };
    let workers = (0..WORKERS).map(async |worker| match phase {
        Phase::Faults => consumer.deliver_recent().await,
        Phase::Drain => consumer.drain(worker).await,
    });
    tokio::select! {
        _ = join_all(workers) => {}
        () = consumer.purge_continuously() => {}
    }
}

struct Consumer<'a, DB: Backend> {
    pool: Pool<DB>,
    seed: u32,
    log: &'a Log,
}

impl<DB: Backend> Consumer<'_, DB> {
    async fn deliver_recent(&self) {
        loop {
            let newest = self.log.elapsed().as_millis() * u128::from(MESSAGES) / ROUND.as_millis();
            let newest = u32::try_from(newest).unwrap_or(u32::MAX).min(MESSAGES - 1);
            // Messages arrive in bursts, so that a batch often has several new ones and competes with other batches.
            let newest = newest.next_multiple_of(BURST).min(MESSAGES - 1);
            self.deliver(newest.saturating_sub(fastrand::u32(..BURST))).await;
            sleep(Duration::from_millis(fastrand::u64(..30))).await;
        }
    }

    async fn drain(&self, worker: usize) {
        // Each worker takes messages of every kind.
        for id in (0..MESSAGES).filter(|id| (id / KINDS) as usize % WORKERS == worker) {
            while !self.deliver(id).await {}
        }
    }

    async fn purge_continuously(&self) {
        loop {
            // Give the purge something to delete.
            let claim = Claim::new("expired", fastrand::u64(..)).expect("invalid key").retention(Duration::ZERO);
            let _ = idempotent_runtime::deliver(&self.pool, &claim, async |_| sqlx::Result::<()>::Ok(())).await;
            let _ = idempotent_runtime::purge(&self.pool).await;
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Delivers a message, in a batch if its kind calls for one. Returns `true` if it was acknowledged.
    async fn deliver(&self, id: u32) -> bool {
        let message = Message::new(self.seed, id);
        let messages = self.messages_to_deliver(message);
        let results = match Box::pin(self.call_handler(message.kind(), &messages)).await {
            Ok(results) => results,
            Err(error) => {
                self.log.write(id, format!("error {error}"));
                return false;
            }
        };
        assert_eq!(results.len(), messages.len());
        let mut acknowledged = false;
        let mut summary = Vec::new();
        for (message, result) in messages.iter().zip(&results) {
            match result {
                Ok(outcome) => self.log.write(message.id, format!("ack {}", outcome.as_str())),
                Err(error) => self.log.write(message.id, format!("rejected {error}")),
            }
            acknowledged |= message.id == id && result.is_ok();
            summary.push(format!("{}:{}", message.payer, result.as_ref().map_or("failed", Outcome::as_str)));
        }
        if let (Kind::Batch | Kind::SequenceBatch, _) | (Kind::Covered, 2..) = (message.kind(), messages.len()) {
            self.log.write(id, format!("batch {}", summary.join(" ")));
        }
        acknowledged
    }

    fn messages_to_deliver(&self, message: Message) -> Vec<Message> {
        let mut messages = message.with_neighbours(self.seed);
        match message.kind() {
            Kind::Single | Kind::Sequence | Kind::Join => return vec![message],
            Kind::SequenceBatch => messages.sort_by_key(|message| message.id),
            Kind::Batch if fastrand::u8(..4) == 0 => {
                messages.insert(fastrand::usize(..=messages.len()), Message::poison(self.seed));
            }
            Kind::Covered if fastrand::u8(..3) == 0 => return vec![message],
            Kind::Covered => return message.with_fixed_group(self.seed),
            Kind::Batch | Kind::Each => {}
        }
        messages
    }

    async fn call_handler(&self, kind: Kind, messages: &[Message]) -> sqlx::Result<Vec<sqlx::Result<Outcome<()>>>> {
        let Self { pool, log, .. } = self;
        let first = &messages[0];
        let outcomes = match kind {
            Kind::Single => vec![self.maybe_cancel(handlers::transfer(pool, first, log)).await?],
            Kind::Sequence => vec![self.maybe_cancel(handlers::in_order(pool, first, log)).await?],
            Kind::Join => vec![self.join(first).await?],
            Kind::Each => self.maybe_cancel(handlers::each(pool, messages.to_vec(), log)).await?.outcomes,
            Kind::Covered if messages.len() == 1 => vec![self.maybe_cancel(handlers::covered(pool, first, log)).await?],
            Kind::Covered => return self.maybe_cancel(handlers::covered_batch(pool, messages, log)).await,
            Kind::Batch => return self.maybe_cancel(handlers::transfer_batch(pool, messages, log)).await,
            Kind::SequenceBatch => return self.maybe_cancel(handlers::in_order_batch(pool, messages, log)).await,
        };
        Ok(outcomes.into_iter().map(Ok).collect())
    }

    /// Runs the handler in a transaction that has already written a row, and commits even if the handler failed.
    async fn join(&self, message: &Message) -> sqlx::Result<Outcome<()>> {
        let call = fastrand::i64(0..);
        let mut tx = self.pool.begin().await?;
        DB::run_sql(&mut tx, format!("INSERT INTO callers VALUES ({call})")).await?;
        let result = self.maybe_cancel(handlers::joined(&mut tx, message, self.log)).await;
        let is_usable = match &result {
            Ok(_) | Err(sqlx::Error::RowNotFound) => true,
            Err(error) => matches!(Error::find(error), Some(Error::InProgress { .. })),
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
