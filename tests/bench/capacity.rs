//! Fills the claims table, then measures its size and the effect of a purge on concurrent deliveries.

use std::time::{Duration, Instant};

use idempotent_runtime::{Claim, deliver_each, purge};
use sqlx::Pool;
use sqlx::pool::PoolOptions;

use crate::Result;
use crate::backend::{self, ACCOUNTS, Backend};
use crate::engine::{Engine, Instance};
use crate::handlers::{Action, Credit, credit, random_id};

const BATCH_SIZE: usize = 1000;
/// How long deliveries are timed before the purge starts.
const IDLE_PERIOD: Duration = Duration::from_secs(5);

pub(crate) async fn run(engines: &[Engine], claims: usize) -> Result<()> {
    println!("| database | claims | bytes per claim | delivery p99 | p99 during a purge | purged per second |");
    println!("|---|---|---|---|---|---|");
    for &engine in engines {
        match engine {
            Engine::Postgres => Box::pin(measure::<sqlx::Postgres>(engine, claims)).await?,
            Engine::MariaDb => Box::pin(measure::<sqlx::MySql>(engine, claims)).await?,
            Engine::Sqlite => Box::pin(measure::<sqlx::Sqlite>(engine, claims)).await?,
        }
    }
    Ok(())
}

async fn measure<DB: Backend>(engine: Engine, claims: usize) -> Result<()> {
    let instance = Instance::start(engine).await;
    let mut options = PoolOptions::<DB>::new();
    if let Some(settings) = DB::LARGE_TABLE_SETTINGS {
        options = options.after_connect(move |connection, _| Box::pin(DB::run_sql(connection, settings)));
    }
    let pool = options.connect(instance.url()).await?;
    backend::reset_tables(&pool, ACCOUNTS).await?;
    fill(&pool, claims).await?;
    let bytes = DB::fetch_number(&pool, DB::TABLE_BYTES).await? as f64 / claims as f64;

    let start = Instant::now();
    let idle = p99_until(&pool, || start.elapsed() >= IDLE_PERIOD).await?;
    let purging = tokio::spawn({
        let pool = pool.clone();
        async move {
            let start = Instant::now();
            purge(&pool).await.map(|purged| purged as f64 / start.elapsed().as_secs_f64())
        }
    });
    let busy = p99_until(&pool, || purging.is_finished()).await?;
    let purge_rate = purging.await??;
    println!("| {} | {claims} | {bytes:.0} | {idle:.1} ms | {busy:.1} ms | {purge_rate:.0} |", engine.name());
    Ok(())
}

/// Stores claims, a tenth of which expire at once.
async fn fill<DB: Backend>(pool: &Pool<DB>, claims: usize) -> sqlx::Result<()> {
    for first in (0..claims).step_by(BATCH_SIZE) {
        let mut batch = Vec::new();
        for index in first..claims.min(first + BATCH_SIZE) {
            let retention = if index % 10 == 0 { Duration::ZERO } else { Duration::from_hours(24) };
            batch.push((Claim::new("bench.capacity", random_id())?.retention(retention), ()));
        }
        deliver_each(pool, batch, async |_, _| sqlx::Result::<()>::Ok(())).await?;
    }
    Ok(())
}

/// Delivers messages one at a time, and returns the 99th percentile of their latency in milliseconds.
async fn p99_until<DB: Backend>(pool: &Pool<DB>, is_done: impl Fn() -> bool) -> sqlx::Result<f64> {
    let mut latencies = Vec::new();
    while latencies.is_empty() || !is_done() {
        let start = Instant::now();
        credit(pool, &Credit::new(fastrand::i32(0..ACCOUNTS), Action::Deposit)).await?;
        latencies.push(start.elapsed());
    }
    latencies.sort();
    Ok(latencies[latencies.len() * 99 / 100].as_secs_f64() * 1000.0)
}
