//! Generates a workload's messages and delivers them.

use std::env;
use std::ops::Range;
use std::sync::Arc;

use idempotency_kit::RedisStore;
use idempotent_runtime::Outcome;
use sqlx::Pool;

use crate::Result;
use crate::backend::{ACCOUNTS, Backend};
use crate::handlers::{self, Action, Credit};
use crate::trial::{Load, Method, Workload};

/// The environment variable that passes the Redis server's URL to a trial.
pub(crate) const REDIS_URL: &str = "IDEMPOTENT_BENCH_REDIS";

const BATCH_SIZE: usize = 64;
const SHARED_ACCOUNTS: Range<i32> = 0..100;
const MAX_ATTEMPTS: u32 = 5;

pub(crate) struct Worker<DB: Backend> {
    pool: Pool<DB>,
    redis: Option<Arc<RedisStore>>,
    method: Method,
    accounts: Range<i32>,
    /// The messages of the current delivery.
    events: Vec<Credit>,
}

pub(crate) struct Delivered {
    pub(crate) messages: usize,
    pub(crate) effects: usize,
}

/// Creates this process's share of the workers.
pub(crate) async fn create<DB: Backend>(pool: &Pool<DB>, method: Method, load: Load) -> Result<Vec<Worker<DB>>> {
    let count = load.workers / load.processes();
    // Open the connections before the clock starts. sqlx releases them in the background, so a worker can use two.
    let mut connections = Vec::new();
    for _ in 0..pool.options().get_max_connections().min(2 * u32::from(count)) {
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
        accounts: index * share..(index + 1) * share,
        events: Vec::new(),
    });
    Ok(workers.collect())
}

impl<DB: Backend> Worker<DB> {
    /// Delivers one message or one batch. An unexpected error is reported and costs a redelivery.
    pub(crate) async fn deliver_next(&mut self, workload: Workload) -> Result<Delivered> {
        let mut effects = 0;
        if workload != Workload::Duplicates {
            self.generate_events(workload);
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

    fn generate_events(&mut self, workload: Workload) {
        let count = match self.method {
            Method::Single | Method::BaselineSingle | Method::HandWritten | Method::Redis => 1,
            Method::Batch | Method::BaselineBatch | Method::HandWrittenBatch | Method::Each => BATCH_SIZE,
        };
        self.events = (0..count).map(|_| self.random_event(workload)).collect();
        if workload == Workload::SharedSorted {
            self.events.sort_by_key(|event| event.account);
        }
    }

    fn random_event(&self, workload: Workload) -> Credit {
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
        Credit { id: handlers::random_id(), account, action }
    }

    async fn deliver(&self) -> Result<()> {
        let Self { pool, events, .. } = self;
        let first = &events[0];
        match self.method {
            Method::Single | Method::BaselineSingle => check(first, handlers::credit(pool, first).await)?,
            Method::Batch | Method::BaselineBatch => {
                let results = Box::pin(handlers::credit_batch(pool, events)).await?;
                events.iter().zip(results).try_for_each(|(event, result)| check(event, result))?;
            }
            Method::Each => _ = Box::pin(handlers::credit_each(pool, events.clone())).await?,
            Method::HandWritten => handlers::hand_written(pool, first).await?,
            Method::HandWrittenBatch => handlers::hand_written_batch(pool, events).await?,
            Method::Redis => {
                let store = self.redis.as_deref().expect("connected in `create`");
                handlers::with_redis(pool, store, first).await?;
            }
        }
        Ok(())
    }
}

/// Accepts the error of a message that is meant to fail.
fn check(event: &Credit, result: sqlx::Result<Outcome<()>>) -> sqlx::Result<()> {
    match result {
        Err(sqlx::Error::RowNotFound) if event.action == Action::Fail => Ok(()),
        result => result.map(drop),
    }
}
