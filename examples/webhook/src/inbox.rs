//! Stores deliveries, and processes each one in a job.
//!
//! The payload stays in the `inbox` table and the job carries only its id, because the queue logs what jobs carry.

use consumer_support::{repairs, with_database_timeout};
use graphile_worker::{Cron, IntoTaskHandlerResult, TaskHandler, WorkerContext, WorkerOptions};
use idempotent_runtime::{Disposition, needs_repair};
use serde::{Deserialize, Serialize};
use sqlx::PgPool;
use sqlx::types::Json;

use crate::activity::{self, Delivery};

#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    pub(crate) pool: PgPool,
    pub(crate) max_attempts: i16,
}

impl Inbox {
    /// Stores a delivery and its job in one transaction. Redelivering a dead letter makes it run again.
    pub(crate) async fn store(&self, delivery: &Delivery) -> sqlx::Result<()> {
        let insert = sqlx::query(
            "WITH stored AS (
                 INSERT INTO inbox (id, payload) VALUES ($1, $2)
                 ON CONFLICT (id) DO UPDATE SET due_at = now()
                 RETURNING id
             )
             SELECT graphile_worker.add_job($3, $4::json, max_attempts => $5, job_key => id) FROM stored",
        )
        .bind(&delivery.id)
        .bind(&delivery.payload)
        .bind(ProcessDelivery::IDENTIFIER)
        .bind(Json(ProcessDelivery { id: delivery.id.clone() }))
        .bind(self.max_attempts);
        with_database_timeout(insert.execute(&self.pool)).await?;
        Ok(())
    }

    /// Adds a job for each pending row that has none, such as rows written by a version without the queue.
    pub(crate) async fn enqueue_missing_jobs(&self) -> sqlx::Result<()> {
        // `unsafe_dedupe` keeps a job that was added concurrently, and does not take an advisory lock for each row.
        let enqueue = sqlx::query(
            "SELECT graphile_worker.add_job(
                 $1, json_build_object('id', id),
                 max_attempts => $2, job_key => left(id, 512), job_key_mode => 'unsafe_dedupe'
             )
             FROM inbox
             WHERE due_at IS NOT NULL AND NOT EXISTS (SELECT FROM graphile_worker.jobs WHERE key = inbox.id)
             ORDER BY id",
        )
        .bind(ProcessDelivery::IDENTIFIER)
        .bind(self.max_attempts);
        with_database_timeout(enqueue.execute(&self.pool)).await?;
        Ok(())
    }

    /// Dead-letters the deliveries whose job could not do so, because its last attempt panicked or killed the process.
    async fn mark_exhausted_jobs(&self) -> sqlx::Result<()> {
        let mark = sqlx::query(
            "WITH marked AS (
                 UPDATE inbox SET due_at = NULL, last_error = jobs.last_error
                 FROM graphile_worker.jobs
                 WHERE jobs.task_identifier = $1 AND jobs.key = inbox.id
                     AND jobs.attempts >= jobs.max_attempts AND jobs.locked_at IS NULL
                 RETURNING jobs.id
             )
             SELECT id FROM graphile_worker.complete_jobs(array(SELECT id FROM marked))",
        )
        .bind(ProcessDelivery::IDENTIFIER);
        with_database_timeout(mark.execute(&self.pool)).await?;
        Ok(())
    }

    /// Queues all dead letters again, and returns their number.
    pub(crate) async fn redrive(&self) -> sqlx::Result<u64> {
        let mark = sqlx::query("UPDATE inbox SET due_at = now() WHERE due_at IS NULL");
        let marked = with_database_timeout(mark.execute(&self.pool)).await?;
        self.enqueue_missing_jobs().await?;
        // A job whose last attempt panicked or crashed leaves its row unmarked until the next sweep.
        let unmarked = job_queue::redrive(&self.pool, &[ProcessDelivery::IDENTIFIER]).await?;
        Ok(marked.rows_affected() + unmarked)
    }

    pub(crate) fn define_jobs(&self, options: WorkerOptions) -> WorkerOptions {
        options
            .add_extension(self.clone())
            .define_job::<ProcessDelivery>()
            .define_job::<SweepInbox>()
            .with_cron(Cron::every_minute::<SweepInbox>())
    }
}

#[derive(Deserialize, Serialize)]
struct ProcessDelivery {
    id: String,
}

impl TaskHandler for ProcessDelivery {
    const IDENTIFIER: &'static str = "process_delivery";

    async fn run(self, context: WorkerContext) -> impl IntoTaskHandlerResult {
        let pool = context.pg_pool();
        let select = sqlx::query_scalar("SELECT payload FROM inbox WHERE id = $1").bind(&self.id);
        let Some(payload) = with_database_timeout(select.fetch_optional(pool)).await? else { return Ok(()) };
        let delivery = Delivery { id: self.id, payload };

        match with_database_timeout(activity::count_event(pool, &delivery)).await {
            // If the process dies before this statement, the job runs again and `count_event` skips the duplicate.
            Ok(_) => remove(pool, &delivery.id).await,
            Err(error) if needs_repair(&error) => {
                repairs::store(pool, activity::CONSUMER, &delivery.id, delivery.payload.as_bytes(), error).await;
                remove(pool, &delivery.id).await
            }
            Err(error)
                if Disposition::of(&error) == Disposition::DeadLetter || job_queue::is_last_attempt(&context) =>
            {
                mark_dead_letter(pool, &delivery.id, &error).await
            }
            // The queue retries the job.
            Err(error) => Err(error),
        }
    }
}

async fn remove(pool: &PgPool, id: &str) -> sqlx::Result<()> {
    with_database_timeout(sqlx::query("DELETE FROM inbox WHERE id = $1").bind(id).execute(pool)).await?;
    Ok(())
}

async fn mark_dead_letter(pool: &PgPool, id: &str, error: &sqlx::Error) -> sqlx::Result<()> {
    // The error may quote the payload, and PostgreSQL cannot store NUL as text.
    let error = error.to_string().replace('\0', "\\0");
    tracing::error!(id, error, "dead-lettering the delivery");
    let mark = sqlx::query("UPDATE inbox SET due_at = NULL, last_error = $2 WHERE id = $1").bind(id).bind(error);
    with_database_timeout(mark.execute(pool)).await?;
    Ok(())
}

/// Picks up pending rows that no job will process, after a crash, a rolling upgrade or a manual `UPDATE`.
#[derive(Deserialize, Serialize)]
struct SweepInbox;

impl TaskHandler for SweepInbox {
    const IDENTIFIER: &'static str = "sweep_inbox";

    async fn run(self, context: WorkerContext) -> impl IntoTaskHandlerResult {
        let inbox = context.get_ext::<Inbox>().expect("`define_jobs` adds the inbox");
        inbox.mark_exhausted_jobs().await?;
        inbox.enqueue_missing_jobs().await
    }
}
