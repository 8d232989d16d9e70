//! A call with an unmet bound gets the three errors that it gets without the attribute. Its probes add none.

use idempotent_runtime::idempotent;
use sqlx::{Executor, Sqlite, SqliteTransaction};

async fn save(executor: impl Executor<'_, Database = Sqlite>, id: u8) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO orders VALUES (?)").bind(id).execute(executor).await.map(drop)
}

#[idempotent(key = "{id}")]
async fn handler(tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
    save(tx, id).await
}

struct Job;

impl Job {
    async fn begin(&self, _name: impl Copy) {}
}

// Here the receiver has a probe.
#[idempotent(key = "{id}")]
async fn with_method(_tx: &mut SqliteTransaction<'_>, id: u8, job: &Job) -> sqlx::Result<()> {
    job.begin(String::new()).await;
    Ok(())
}

fn main() {}
