//! Generates a workload's messages and delivers them.

use std::env;
use std::ops::Range;
use std::sync::Arc;

use idempotency_kit::RedisStore;
use idempotent_runtime::{Outcome, per_message};
use sqlx::Pool;

use crate::backend::{ACCOUNTS, Backend};
use crate::handlers::{self, Action, Credit};
use crate::trial::{Load, Method, Variant, Workload};
use crate::turns::{self, Deliver, Delivered};
use crate::{Result, functions, hand_written};

/// The environment variable that passes the Redis server's URL to a trial.
pub(crate) const REDIS_URL: &str = "IDEMPOTENT_BENCH_REDIS";

const BATCH_SIZE: usize = 64;
const SHARED_ACCOUNTS: Range<i32> = 0..100;
const MAX_ATTEMPTS: u32 = 5;

pub(crate) struct Worker<DB: Backend> {
    pool: Pool<DB>,
    redis: Option<Arc<RedisStore>>,
    method: Method,
    workload: Workload,
    accounts: Range<i32>,
    /// Each worker has its own entity for `sequence`, as with a partitioned stream.
    stream: u64,
    last_number: i64,
    /// The messages of the current delivery.
    events: Vec<Credit>,
}

/// The child's side of a throughput trial.
pub(crate) async fn serve<DB: Backend>(pool: &Pool<DB>, method: Method, load: Load) -> Result<()> {
    // SQLite keeps its first plan, and its waiting writers make a longer warm-up slow.
    let connections = if DB::NAME == "SQLite" { 0 } else { connection_count(pool, load) };
    let mut workers = create(pool, method, load).await?;
    for worker in &mut workers {
        worker.workload = Workload::New;
    }
    // This also stores the claims that `Workload::Duplicates` repeats.
    turns::warm_up(&mut workers, connections).await?;
    for worker in &mut workers {
        worker.workload = load.workload;
    }
    if load.workload == Workload::Duplicates {
        // On MariaDB, a connection's first duplicate also inspects the server's configuration.
        turns::warm_up(&mut workers, connections).await?;
    }
    turns::serve(workers).await
}

/// sqlx releases connections in the background, so a worker can use two.
fn connection_count<DB: Backend>(pool: &Pool<DB>, load: Load) -> u32 {
    pool.options().get_max_connections().min(2 * u32::from(load.workers / load.processes()))
}

/// Creates this process's share of the workers.
pub(crate) async fn create<DB: Backend>(pool: &Pool<DB>, method: Method, load: Load) -> Result<Vec<Worker<DB>>> {
    let count = load.workers / load.processes();
    // Open the connections before the clock starts.
    let mut connections = Vec::new();
    for _ in 0..connection_count(pool, load) {
        connections.push(pool.acquire().await?);
    }
    let mut redis = None;
    if method == Method::Redis {
        let client = redis::Client::open(env::var(REDIS_URL)?)?;
        redis = Some(Arc::new(RedisStore::new(client.get_connection_manager().await?)));
    }
    let share = ACCOUNTS / i32::from(count);
    let workers = (0..i32::from(count)).map(|index| Worker {
        pool: pool.clone(),
        redis: redis.clone(),
        method,
        workload: load.workload,
        accounts: index * share..(index + 1) * share,
        stream: fastrand::u64(..),
        last_number: 0,
        events: Vec::new(),
    });
    Ok(workers.collect())
}

impl<DB: Backend> Deliver for Worker<DB> {
    /// Delivers one message or one batch. An unexpected error is reported and costs a redelivery.
    async fn deliver_next(&mut self) -> Result<Delivered> {
        let workload = self.workload;
        let mut effects = 0;
        if workload != Workload::Duplicates {
            self.generate_events();
            effects = self.events.iter().filter(|event| event.action != Action::Fail).count();
        }
        for _ in 0..MAX_ATTEMPTS {
            match self.deliver().await {
                Ok(()) => return Ok(Delivered { messages: self.events.len(), effects }),
                Err(error) => eprintln!("  {:?}, {workload:?}: redelivering after: {error}", self.method),
            }
        }
        Err("too many redeliveries".into())
    }

    async fn redeliver(&self) -> Result<()> {
        self.deliver().await
    }
}

impl<DB: Backend> Worker<DB> {
    fn generate_events(&mut self) {
        let count = match self.method {
            Method::Batch
            | Method::BatchWithJoin
            | Method::BaselineBatch
            | Method::FunctionBatch
            | Method::BaselineFunctionBatch
            | Method::HandWrittenBatch
            | Method::Each => BATCH_SIZE,
            _ => 1,
        };
        self.events = (0..count).map(|_| self.random_event()).collect();
        if self.workload == Workload::SharedSorted {
            self.events.sort_by_key(|event| event.account);
        }
    }

    fn random_event(&mut self) -> Credit {
        let workload = self.workload;
        let account = fastrand::i32(match workload {
            Workload::SharedSorted => SHARED_ACCOUNTS,
            Workload::Transfers { accounts, .. } => 0..accounts,
            _ => self.accounts.clone(),
        });
        let action = match workload {
            Workload::Failing { percent } if fastrand::u8(..100) < percent => Action::Fail,
            Workload::Transfers { accounts, pause } => {
                Action::Transfer { payer: (account + fastrand::i32(1..accounts)) % accounts, pause }
            }
            _ => Action::Deposit,
        };
        self.last_number += 1;
        Credit { stream: self.stream, number: self.last_number, ..Credit::new(account, action) }
    }

    async fn deliver(&self) -> Result<()> {
        let Self { pool, events, .. } = self;
        let first = &events[0];
        match self.method {
            Method::Single(variant) | Method::BaselineSingle(variant) => deliver_single(pool, variant, first).await?,
            Method::Batch | Method::BaselineBatch => {
                let results = per_message(Box::pin(handlers::credit_batch(pool, events)).await)?;
                events.iter().zip(results).try_for_each(|(event, result)| check(event, result))?;
            }
            Method::Function(variant) | Method::BaselineFunction(variant) => {
                Box::pin(functions::single(pool, variant, first)).await?;
            }
            Method::FunctionBatch | Method::BaselineFunctionBatch => Box::pin(functions::batch(pool, events)).await?,
            Method::SingleWithJoin => _ = Box::pin(handlers::outer(pool, first)).await?,
            Method::BatchWithJoin => {
                let mut results = per_message(Box::pin(handlers::outer_batch(pool, events)).await)?;
                results.try_for_each(|result| result.map(drop))?;
            }
            Method::Each => _ = Box::pin(handlers::credit_each(pool, events.clone())).await?,
            Method::HandWritten(variant) => deliver_by_hand(pool, variant, first).await?,
            Method::HandWrittenBatch => hand_written::batch(pool, events).await?,
            Method::Redis => {
                let store = self.redis.as_deref().expect("connected in `create`");
                handlers::with_redis(pool, store, first).await?;
            }
            Method::Durare => unreachable!("it has a program of its own"),
        }
        Ok(())
    }
}

async fn deliver_single<DB: Backend>(pool: &Pool<DB>, variant: Variant, event: &Credit) -> sqlx::Result<()> {
    match variant {
        Variant::Key => check(event, handlers::credit(pool, event).await),
        Variant::Replay => handlers::replay(pool, event).await.map(drop),
        Variant::OccurredAt => handlers::occurred_at(pool, event).await.map(drop),
        Variant::Sequence => handlers::sequence(pool, event).await.map(drop),
        Variant::KeyAndSequence => handlers::key_and_sequence(pool, event).await.map(drop),
        Variant::Join => handlers::join(pool, event).await,
    }
}

async fn deliver_by_hand<DB: Backend>(pool: &Pool<DB>, variant: Variant, event: &Credit) -> Result<()> {
    match variant {
        Variant::Key => hand_written::key(pool, event).await?,
        Variant::Replay => _ = hand_written::replay(pool, event).await?,
        Variant::OccurredAt => hand_written::occurred_at(pool, event).await?,
        Variant::Sequence => hand_written::sequence(pool, event).await?,
        Variant::KeyAndSequence => hand_written::key_and_sequence(pool, event).await?,
        Variant::Join => hand_written::join(pool, event).await?,
    }
    Ok(())
}

/// Accepts the error of a message that is meant to fail.
fn check(event: &Credit, result: sqlx::Result<Outcome<()>>) -> sqlx::Result<()> {
    match result {
        Err(sqlx::Error::RowNotFound) if event.action == Action::Fail => Ok(()),
        result => result.map(drop),
    }
}
