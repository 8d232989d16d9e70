//! Measures how many messages concurrent workers deliver in a fixed time.

use std::env;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use idempotency_kit::RedisStore;
use sqlx::Pool;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::Result;
use crate::backend::{ACCOUNTS, Backend};
use crate::handlers::{self, Credit};
use crate::trial::{Load, Method, Sample, Workload};

/// The environment variable that passes the Redis server's URL to a trial.
pub(crate) const REDIS_URL: &str = "IDEMPOTENT_BENCH_REDIS";

const BATCH_SIZE: usize = 64;
const SHARED_ACCOUNTS: Range<i32> = 0..100;
const WARM_UP: Duration = Duration::from_millis(40);
/// Workers start no delivery after this time. The clock stops when the last one finishes.
const DURATION: Duration = Duration::from_millis(300);
/// Deadlocking batches can take far longer than [`DURATION`], so they are cut off.
const DEADLOCK_CUTOFF: Duration = Duration::from_secs(3);

pub(crate) async fn run<DB: Backend>(pool: &Pool<DB>, load: Load) -> Result<Sample> {
    let mut workers = create_workers(pool, load).await?;
    // Prepares statements, and stores the claims that `Workload::Duplicates` repeats.
    run_workers(&mut workers, Workload::New, WARM_UP).await?;
    if load.workload == Workload::Duplicates {
        // On MariaDB, a connection's first duplicate also inspects the server's configuration.
        run_workers(&mut workers, Workload::Duplicates, 2 * WARM_UP).await?;
    }
    let cents_before = DB::fetch_number(pool, DB::TOTAL_CENTS).await?;

    let cutoff = if load.workload == Workload::Shared { DEADLOCK_CUTOFF } else { Duration::MAX };
    let start = Instant::now();
    let finished = timeout(cutoff, run_workers(&mut workers, load.workload, DURATION)).await;
    let seconds = start.elapsed().as_secs_f64();

    let effects = usize::try_from(DB::fetch_number(pool, DB::TOTAL_CENTS).await? - cents_before)?;
    let Ok(acknowledged) = finished else {
        return Ok(Sample { messages: effects as f64, seconds, kibibytes: 0.0 });
    };
    let acknowledged = acknowledged?;
    let expected = if load.workload == Workload::Duplicates { 0 } else { acknowledged };
    assert_eq!(effects, expected, "wrong number of effects");
    Ok(Sample { messages: acknowledged as f64, seconds, kibibytes: 0.0 })
}

async fn create_workers<DB: Backend>(pool: &Pool<DB>, load: Load) -> Result<Vec<Worker<DB>>> {
    // Open the connections before the clock starts. sqlx releases them in the background, so a worker can use two.
    let mut connections = Vec::new();
    for _ in 0..pool.options().get_max_connections().min(2 * u32::from(load.workers)) {
        connections.push(pool.acquire().await?);
    }
    let mut redis = None;
    if load.method == Method::Redis {
        let client = redis::Client::open(env::var(REDIS_URL)?)?;
        redis = Some(Arc::new(RedisStore::new(client.get_connection_manager().await?)));
    }
    let share = ACCOUNTS / i32::from(load.workers);
    let workers = (0..i32::from(load.workers)).map(|index| Worker {
        pool: pool.clone(),
        redis: redis.clone(),
        method: load.method,
        accounts: index * share..(index + 1) * share,
        generated: fastrand::u32(..100),
        events: Vec::new(),
    });
    Ok(workers.collect())
}

/// Returns the number of acknowledged messages.
async fn run_workers<DB: Backend>(workers: &mut Vec<Worker<DB>>, workload: Workload, time: Duration) -> Result<usize> {
    let deadline = Instant::now() + time;
    let mut tasks = JoinSet::new();
    for mut worker in workers.drain(..) {
        tasks.spawn(async move { (worker.run(workload, deadline).await, worker) });
    }
    let mut total = 0;
    for (acknowledged, worker) in tasks.join_all().await {
        total += acknowledged?;
        workers.push(worker);
    }
    Ok(total)
}

struct Worker<DB: Backend> {
    pool: Pool<DB>,
    redis: Option<Arc<RedisStore>>,
    method: Method,
    accounts: Range<i32>,
    /// Counts messages, so that exactly one in a hundred can fail.
    generated: u32,
    /// The messages of the current delivery.
    events: Vec<Credit>,
}

impl<DB: Backend> Worker<DB> {
    async fn run(&mut self, workload: Workload, deadline: Instant) -> Result<usize> {
        let mut acknowledged = 0;
        loop {
            self.generate_events(workload);
            for result in self.deliver().await? {
                match result {
                    Ok(()) => acknowledged += 1,
                    Err(sqlx::Error::RowNotFound) if workload == Workload::Failing => {}
                    // A deadlock victim would be redelivered, and does not count.
                    Err(sqlx::Error::Database(_)) if workload == Workload::Shared => {}
                    Err(error) => return Err(error.into()),
                }
            }
            if Instant::now() >= deadline {
                return Ok(acknowledged);
            }
        }
    }

    fn generate_events(&mut self, workload: Workload) {
        let accounts = match workload {
            Workload::Duplicates => return,
            Workload::New | Workload::Failing => self.accounts.clone(),
            Workload::Shared | Workload::SharedSorted => SHARED_ACCOUNTS,
        };
        let count = if matches!(self.method, Method::Batch | Method::HandWrittenBatch) { BATCH_SIZE } else { 1 };
        self.events.clear();
        for _ in 0..count {
            self.generated += 1;
            let fails = workload == Workload::Failing && self.generated.is_multiple_of(100);
            self.events.push(Credit { id: handlers::random_id(), account: fastrand::i32(accounts.clone()), fails });
        }
        if workload == Workload::SharedSorted {
            self.events.sort_by_key(|event| event.account);
        }
    }

    /// Returns one result for each message.
    async fn deliver(&self) -> Result<Vec<sqlx::Result<()>>> {
        let Self { pool, events, .. } = self;
        Ok(match self.method {
            Method::Single | Method::PreviousRelease => vec![handlers::credit(pool, &events[0]).await.map(drop)],
            Method::HandWritten => vec![handlers::hand_written(pool, &events[0]).await],
            #[cfg(feature = "batch")]
            Method::Batch => {
                let results = handlers::credit_batch(pool, events).await?;
                results.into_iter().map(|result| result.map(drop)).collect()
            }
            #[cfg(not(feature = "batch"))]
            Method::Batch => return Err("built without the feature `batch`".into()),
            Method::HandWrittenBatch => {
                handlers::hand_written_batch(pool, events).await?;
                events.iter().map(|_| Ok(())).collect()
            }
            Method::Redis => {
                let store = self.redis.as_deref().expect("connected in `create_workers`");
                handlers::with_redis(pool, store, &events[0]).await?;
                vec![Ok(())]
            }
        })
    }
}
