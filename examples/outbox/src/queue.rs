//! Configures and runs the job queue, [`graphile_worker`], which keeps its jobs in the application's database.
//!
//! The queue retries a failed job after 3, 7, 20, 55, … seconds, up to six hours apart, and deletes finished jobs.

use std::env::{self, VarError};
use std::time::Duration;

use anyhow::Context as _;
use backon::{ExponentialBuilder, Retryable as _};
use graphile_worker::{WorkerContext, WorkerOptions, WorkerUtils};
use sqlx::PgPool;
use tokio_util::sync::CancellationToken;

/// How many jobs run at once. The pool needs a connection for each, plus one that listens for new jobs.
const CONCURRENCY: usize = 8;

/// New jobs wake the worker immediately. Retries and backlogs are polled, `CONCURRENCY` jobs per interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Jobs run again if their worker sends no heartbeat for this long. They are idempotent, so a false alarm is harmless.
const WORKER_TIMEOUT: Duration = Duration::from_secs(6);

/// Twelve attempts span about 16 hours.
const DEFAULT_MAX_ATTEMPTS: i16 = 12;

/// Reads the attempt limit for new jobs from `MAX_ATTEMPTS`.
pub(crate) fn max_attempts() -> anyhow::Result<i16> {
    match env::var("MAX_ATTEMPTS") {
        Err(VarError::NotPresent) => Ok(DEFAULT_MAX_ATTEMPTS),
        text => text?.parse().ok().filter(|limit| *limit > 0).context("MAX_ATTEMPTS must be between 1 and 32767"),
    }
}

/// Creates or upgrades the queue's schema.
pub(crate) async fn migrate(pool: &PgPool) -> anyhow::Result<()> {
    WorkerUtils::new(pool.clone(), "graphile_worker").migrate().await.context("cannot create the job queue's schema")
}

/// Runs the jobs that `define_jobs` registers. On shutdown, running jobs get time to finish.
pub(crate) async fn run(
    pool: &PgPool,
    shutdown: &CancellationToken,
    define_jobs: impl Fn(WorkerOptions) -> WorkerOptions,
) -> anyhow::Result<()> {
    let run_worker = || async {
        let options = WorkerOptions::default()
            .pg_pool(pool.clone())
            .concurrency(CONCURRENCY)
            .poll_interval(POLL_INTERVAL)
            .heartbeat_interval(WORKER_TIMEOUT / 3)
            .sweep_interval(WORKER_TIMEOUT / 3)
            .sweep_threshold(WORKER_TIMEOUT)
            .recovery_delay(Duration::ZERO)
            .listen_os_shutdown_signals(false)
            .shutdown_signal(shutdown.clone().cancelled_owned())
            .shutdown_grace_period(Duration::from_secs(20));
        define_jobs(options).init().await?.run().await?;
        anyhow::Ok(())
    };
    // A worker stops when it loses the database, and cannot be run a second time.
    run_worker
        .retry(ExponentialBuilder::new().with_max_delay(Duration::from_secs(5)).with_jitter().without_max_times())
        .when(|_| !shutdown.is_cancelled())
        .notify(|error, delay| tracing::warn!(%error, ?delay, "restarting the job worker"))
        .await
}

pub(crate) fn is_last_attempt(context: &WorkerContext) -> bool {
    context.job().attempts() >= context.job().max_attempts()
}

/// Restarts the jobs of the given tasks that have run out of attempts, and returns their number.
pub(crate) async fn redrive(pool: &PgPool, tasks: &[&str]) -> sqlx::Result<u64> {
    let rescheduled = sqlx::query(
        "SELECT id FROM graphile_worker.reschedule_jobs(
             array(SELECT id FROM graphile_worker.jobs WHERE task_identifier = ANY($1) AND attempts >= max_attempts),
             run_at => now(),
             attempts => 0
         )",
    )
    .bind(tasks)
    .execute(pool)
    .await?;
    Ok(rescheduled.rows_affected())
}
