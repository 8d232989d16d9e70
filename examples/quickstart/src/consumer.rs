//! The consumer process: reads one message per line, and acknowledges each by printing a line.

use idempotent_runtime::idempotent;
use serde::{Deserialize, Serialize};
use sqlx::{SqlitePool, SqliteTransaction};

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Message {
    pub(crate) delivery: String,
}

/// Ships a parcel.
#[idempotent(key = "{message.delivery}")]
async fn ship(tx: &mut SqliteTransaction<'_>, message: &Message) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO parcels VALUES (?)").bind(&message.delivery).execute(&mut **tx).await?;
    Ok(())
}

pub(crate) async fn run(database: &str) -> anyhow::Result<()> {
    let pool = SqlitePool::connect(database).await?;
    idempotent_runtime::migrate(&pool).await?;
    // `deliveries` only feeds the final report. Deduplication does not depend on it.
    sqlx::raw_sql(
        "CREATE TABLE IF NOT EXISTS deliveries (id TEXT NOT NULL, outcome TEXT);
         CREATE TABLE IF NOT EXISTS parcels (id TEXT NOT NULL)",
    )
    .execute(&pool)
    .await?;

    for line in std::io::stdin().lines() {
        let message = serde_json::from_str::<Message>(&line?)?;
        let log = sqlx::query("INSERT INTO deliveries (id) VALUES (?)").bind(&message.delivery).execute(&pool).await?;

        let outcome = ship(&pool, &message).await?;

        sqlx::query("UPDATE deliveries SET outcome = ? WHERE rowid = ?")
            .bind(outcome.as_str())
            .bind(log.last_insert_rowid())
            .execute(&pool)
            .await?;
        println!("acknowledged");
    }
    Ok(())
}
