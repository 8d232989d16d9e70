//! Configures and runs the job queue, [`graphile_worker`], which keeps its jobs in the application's database.
//! Copy it along with the `webhook` or `outbox` example.
//!
//! The queue retries a failed job after 3, 7, 20, 55, … seconds, up to six hours apart, and deletes finished jobs.

use std::env::{self, VarError};
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use backon::{ExponentialBuilder, Retryable as _};
use consumer_support::{Shutdown, with_database_timeout};
use graphile_worker::{
    FailureReason, JobRecovery, JobRecoveryContext, JobRecoveryResult, WorkerContext, WorkerOptions, WorkerUtils,
};
use sqlx::PgPool;

/// How many jobs run at once. The pool needs a connection for each, plus one that listens for new jobs.
const CONCURRENCY: usize = 8;

/// New jobs wake the worker immediately. Retries and backlogs are polled, `CONCURRENCY` jobs per interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Jobs run again if their worker sends no heartbeat for this long. A false alarm costs them one attempt.
const WORKER_TIMEOUT: Duration = Duration::from_secs(6);

/// The longest random delay after a job's first crash. It grows with each attempt.
const CRASH_JITTER: Duration = Duration::from_secs(1);

/// Twelve attempts span about 16 hours.
const DEFAULT_MAX_ATTEMPTS: i16 = 12;

/// Reads the attempt limit for new jobs from `MAX_ATTEMPTS`.
///
/// # Errors
///
/// Fails if the variable is set to anything but a positive `i16`.
pub fn max_attempts() -> anyhow::Result<i16> {
    match env::var("MAX_ATTEMPTS") {
        Err(VarError::NotPresent) => Ok(DEFAULT_MAX_ATTEMPTS),
        text => text?.parse().ok().filter(|limit| *limit > 0).context("MAX_ATTEMPTS must be between 1 and 32767"),
    }
}

/// Creates or upgrades the queue's schema.
///
/// # Errors
///
/// Fails if the database is unreachable, or the account may not create the schema.
pub async fn migrate(pool: &PgPool) -> anyhow::Result<()> {
    WorkerUtils::new(pool.clone(), "graphile_worker").migrate().await.context("cannot create the job queue's schema")
}

/// Runs the jobs that `define_jobs` registers. On shutdown, running jobs get time to finish.
///
/// # Errors
///
/// Fails if the database is unavailable during shutdown.
pub async fn run(
    pool: &PgPool,
    shutdown: &Shutdown,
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
            .on(JobRecovery, |context| std::future::ready(recover(&context)))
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

/// Counts a crash as an attempt. The queue's default refunds it, so a job that kills its process would run forever.
fn recover(context: &JobRecoveryContext) -> JobRecoveryResult {
    if context.reason != FailureReason::WorkerCrashed {
        return JobRecoveryResult::Default;
    }
    let job = &context.job;
    let attempts = *job.attempts();
    tracing::warn!(job = job.id(), attempts, max_attempts = job.max_attempts(), "a job's worker died");
    // A random delay separates the job at fault from those that only ran beside it.
    let delay = CRASH_JITTER.mul_f64(f64::from(attempts) * fastrand::f64());
    JobRecoveryResult::Reschedule { run_at: (SystemTime::now() + delay).into(), attempts: Some(attempts) }
}

/// Returns whether the queue gives up on the running job if it fails.
#[must_use]
pub fn is_last_attempt(context: &WorkerContext) -> bool {
    context.job().attempts() >= context.job().max_attempts()
}

/// Restarts the jobs of the given tasks that have run out of attempts, and returns their number.
///
/// # Errors
///
/// Fails if the database is unavailable.
pub async fn redrive(pool: &PgPool, tasks: &[&str]) -> sqlx::Result<u64> {
    let reschedule = sqlx::query(
        "SELECT id FROM graphile_worker.reschedule_jobs(
             array(SELECT id FROM graphile_worker.jobs WHERE task_identifier = ANY($1) AND attempts >= max_attempts),
             run_at => now(),
             attempts => 0
         )",
    )
    .bind(tasks);
    Ok(with_database_timeout(reschedule.execute(pool)).await?.rows_affected())
}
