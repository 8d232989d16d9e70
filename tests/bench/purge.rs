//! Compares a purge after 500 handlers have raised their retention with one after none has.
//!
//! The claims belong to none of those handlers, so each is compared with all of their names, and then deleted. That is the
//! cost which remains once the raised claims have been extended.

#[expect(dead_code, reason = "shared with the main benchmark")]
mod engine;
#[expect(clippy::cast_precision_loss, reason = "counts of rounds become divisors")]
mod estimate;

use std::time::{Duration, Instant};

use idempotent_runtime::{Claim, Database, deliver_each, idempotent, migrate, purge};
use sqlx::{AssertSqlSafe, Executor, MySql, Pool, Postgres, Sqlite, SqliteTransaction};

use crate::engine::{Engine, Instance};
use crate::estimate::Estimate;

const ROUNDS: usize = 8;
const CLAIMS: u64 = 20_000;

const STATED_RETENTION: Duration = Duration::from_hours(45 * 24);
const EARLIER_RETENTION: Duration = Duration::from_hours(7 * 24);

seq_macro::seq!(N in 0..500 {
    #[idempotent(key = "{id}", retention = "45d")]
    #[expect(dead_code, reason = "only its entry in the catalog is needed")]
    async fn handler~N(_tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
        Ok(())
    }
});

#[tokio::main]
async fn main() -> sqlx::Result<()> {
    println!("| database | speed after the raise ÷ speed without |");
    println!("|---|---|");
    for engine in Engine::ALL {
        let instance = Instance::start(engine).await;
        let ratios = match engine {
            Engine::Postgres => Box::pin(measure::<Postgres>(instance.url())).await?,
            Engine::MariaDb => Box::pin(measure::<MySql>(instance.url())).await?,
            Engine::Sqlite => Box::pin(measure::<Sqlite>(instance.url())).await?,
        };
        let estimate = Estimate::of(ratios.into_iter()).expect("there are several rounds");
        println!("| {} | {} |", engine.name(), estimate.cell());
    }
    Ok(())
}

/// Returns the ratio of each round. The rounds take turns at which purge comes first.
async fn measure<DB: Database>(url: &str) -> sqlx::Result<Vec<f64>>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let pool = Pool::<DB>::connect(url).await?;
    migrate(&pool).await?;
    let mut ratios = Vec::new();
    for round in 0..ROUNDS {
        let (plain, raised);
        if round % 2 == 0 {
            plain = time_purge(&pool, STATED_RETENTION).await?;
            raised = time_purge(&pool, EARLIER_RETENTION).await?;
        } else {
            raised = time_purge(&pool, EARLIER_RETENTION).await?;
            plain = time_purge(&pool, STATED_RETENTION).await?;
        }
        ratios.push(plain.div_duration_f64(raised));
    }
    Ok(ratios)
}

/// Times a purge of expired claims, while the records say that every handler has had the retention `recorded`.
async fn time_purge<DB: Database>(pool: &Pool<DB>, recorded: Duration) -> sqlx::Result<Duration>
where
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let record =
        format!("UPDATE processed_messages_positions SET number = {} WHERE consumer = ''", recorded.as_micros());
    sqlx::raw_sql(AssertSqlSafe(record)).execute(pool).await?;
    for _ in 0..CLAIMS / 1000 {
        let message = |_| Ok((Claim::new("bench.expired", fastrand::u64(..))?.retention(Duration::ZERO), ()));
        let messages = (0..1000).map(message).collect::<sqlx::Result<_>>()?;
        deliver_each(pool, messages, async |_, _| sqlx::Result::<()>::Ok(())).await?;
    }
    // SQLite's clock counts milliseconds, so the last claims may not have expired yet.
    tokio::time::sleep(Duration::from_millis(10)).await;

    let start = Instant::now();
    assert_eq!(purge(pool).await?, CLAIMS);
    Ok(start.elapsed())
}
