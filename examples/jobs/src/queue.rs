//! Adds and reschedules jobs in the apalis queue.

use std::time::Duration;

use apalis::prelude::{TaskBuilder, TaskId};
use apalis_postgres::queries::push_tasks;
use sqlx::PgPool;

use crate::handler::Invoice;

pub(crate) const QUEUE: &str = "invoices";

/// The worker applies the real limit. apalis would also count an attempt that an outage has interrupted, and if that was the
/// last, never run the job again.
const NO_LIMIT: usize = i32::MAX as usize;

/// Queues one job for each customer.
pub(crate) async fn enqueue_invoices(pool: &PgPool, month: &str) -> anyhow::Result<()> {
    let mut jobs = Vec::new();
    for customer in sqlx::query_scalar("SELECT id FROM customers").fetch_all(pool).await? {
        let payload = serde_json::to_vec(&Invoice { month: month.to_owned(), customer })?;
        jobs.push(TaskBuilder::new(payload).max_attempts(NO_LIMIT).build());
    }
    push_tasks(&mut *pool.acquire().await?, QUEUE, jobs).await?;
    Ok(())
}

/// Delays a job's next attempt. Returns `false` if the limit that the job was queued with allows no more.
///
/// apalis-postgres would run a failed job again immediately. It ignores the delay of a `RetryAfterError` too.
pub(crate) async fn postpone(pool: &PgPool, id: &TaskId, attempt: u32, delay: Duration) -> sqlx::Result<bool> {
    let updated = sqlx::query("UPDATE apalis.jobs SET run_at = now() + $1 WHERE id = $2 AND max_attempts > $3")
        .bind(delay)
        .bind(id.to_string())
        .bind(i64::from(attempt))
        .execute(pool)
        .await?;
    Ok(updated.rows_affected() > 0)
}
