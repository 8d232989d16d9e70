//! Publishes deposits after the transaction that created them has committed.

use consumer_support::with_database_timeout;
use graphile_worker::{IntoTaskHandlerResult, TaskHandler, WorkerContext};
use serde::{Deserialize, Serialize};
use sqlx::PgTransaction;
use sqlx::types::Json;

use crate::bank::Bank;

#[derive(Deserialize, Serialize)]
pub(crate) struct Deposit {
    pub(crate) id: String,
    pub(crate) cents: i64,
}

/// Records a deposit, and enqueues the job that publishes it. Workers see the job only once `tx` commits.
pub(crate) async fn add(tx: &mut PgTransaction<'_>, bank: &Bank, recipient: &str, cents: i64) -> sqlx::Result<()> {
    let id: String = sqlx::query_scalar("INSERT INTO outbox (recipient, cents) VALUES ($1, $2) RETURNING id::text")
        .bind(recipient)
        .bind(cents)
        .fetch_one(&mut **tx)
        .await?;
    sqlx::query("SELECT graphile_worker.add_job($1, $2::json, max_attempts => $3, job_key => $4)")
        .bind(PublishDeposit::IDENTIFIER)
        .bind(Json(PublishDeposit { id: id.clone() }))
        .bind(bank.max_attempts)
        .bind(id)
        .execute(&mut **tx)
        .await?;
    Ok(())
}

#[derive(Deserialize, Serialize)]
pub(crate) struct PublishDeposit {
    id: String,
}

impl TaskHandler for PublishDeposit {
    const IDENTIFIER: &'static str = "publish_deposit";

    async fn run(self, context: WorkerContext) -> impl IntoTaskHandlerResult {
        let bank = Bank::of(&context);
        let select = sqlx::query_as("SELECT recipient, cents FROM outbox WHERE id = $1::uuid").bind(&self.id);
        let row: Option<(String, i64)> = with_database_timeout(select.fetch_optional(&bank.pool)).await?;
        let Some((recipient, cents)) = row else { return Ok(()) };

        let deposit = Deposit { id: self.id, cents };
        bank.publish(format!("{recipient}.deposit"), serde_json::to_vec(&deposit)?).await?;
        // If the process dies here, the deposit is published again with the same id, and the recipient skips it.
        let delete = sqlx::query("DELETE FROM outbox WHERE id = $1::uuid").bind(&deposit.id);
        with_database_timeout(delete.execute(&bank.pool)).await?;
        anyhow::Ok(())
    }
}

/// Adds a job for each row that has none, as after a cleanup of the queue's failed jobs. Returns their number.
pub(crate) async fn enqueue_missing_jobs(bank: &Bank) -> sqlx::Result<u64> {
    // `unsafe_dedupe` keeps a job that was added concurrently, and does not take an advisory lock for each row.
    let enqueue = sqlx::query(
        "SELECT graphile_worker.add_job(
             $1, json_build_object('id', id),
             max_attempts => $2, job_key => id::text, job_key_mode => 'unsafe_dedupe'
         )
         FROM outbox
         WHERE NOT EXISTS (SELECT FROM graphile_worker.jobs WHERE key = outbox.id::text)
         ORDER BY id",
    )
    .bind(PublishDeposit::IDENTIFIER)
    .bind(bank.max_attempts);
    Ok(with_database_timeout(enqueue.execute(&bank.pool)).await?.rows_affected())
}
