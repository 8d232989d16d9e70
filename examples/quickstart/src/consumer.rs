//! The consumer process: reads one message per line, and acknowledges each by printing a line.

use idempotent_runtime::idempotent;
use serde::{Deserialize, Serialize};
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode};
use sqlx::{SqlitePool, SqliteTransaction};

use crate::crash::{Crash, crash_point};

pub(crate) const ACKNOWLEDGED: &str = "acknowledged";

#[derive(Deserialize, Serialize)]
pub(crate) struct Message {
    /// The message's id, which is the same on every redelivery.
    pub(crate) delivery: String,
    /// Where the broker will kill the consumer, if it does.
    pub(crate) kill_at: Option<Crash>,
}

/// Ships a parcel.
#[idempotent(key = "{message.delivery}")]
async fn ship(tx: &mut SqliteTransaction<'_>, message: &Message) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO parcels VALUES (?)").bind(&message.delivery).execute(&mut **tx).await?;
    crash_point(Crash::BeforeCommit, message.kill_at);
    Ok(())
}

/// The same handler, with an ordinary transaction in place of the attribute.
async fn ship_without_attribute(pool: &SqlitePool, message: &Message) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    sqlx::query("INSERT INTO parcels VALUES (?)").bind(&message.delivery).execute(&mut *tx).await?;
    crash_point(Crash::BeforeCommit, message.kill_at);
    tx.commit().await
}

#[derive(Clone, Copy)]
pub(crate) enum Handler {
    WithAttribute,
    WithoutAttribute,
}

impl Handler {
    /// Returns the subcommand that starts a consumer with this handler.
    pub(crate) fn command(self) -> &'static str {
        match self {
            Self::WithAttribute => "consume",
            Self::WithoutAttribute => "consume-without-attribute",
        }
    }
}

pub(crate) async fn run(handler: Handler, database: &str) -> anyhow::Result<()> {
    // With a write-ahead log, a commit waits for the disk only once.
    let options = database.parse::<SqliteConnectOptions>()?.journal_mode(SqliteJournalMode::Wal);
    let pool = SqlitePool::connect_with(options).await?;
    idempotent_runtime::migrate(&pool).await?;
    // `deliveries` only feeds the report. Deduplication does not depend on it.
    sqlx::raw_sql(
        "CREATE TABLE IF NOT EXISTS deliveries (id TEXT NOT NULL, outcome TEXT);
         CREATE TABLE IF NOT EXISTS parcels (id TEXT NOT NULL)",
    )
    .execute(&pool)
    .await?;

    for line in std::io::stdin().lines() {
        let message = serde_json::from_str::<Message>(&line?)?;
        let log = sqlx::query("INSERT INTO deliveries (id) VALUES (?)").bind(&message.delivery).execute(&pool).await?;

        let outcome = match handler {
            Handler::WithAttribute => ship(&pool, &message).await?.as_str(),
            Handler::WithoutAttribute => ship_without_attribute(&pool, &message).await.map(|()| "processed")?,
        };

        sqlx::query("UPDATE deliveries SET outcome = ? WHERE rowid = ?")
            .bind(outcome)
            .bind(log.last_insert_rowid())
            .execute(&pool)
            .await?;
        crash_point(Crash::AfterCommit, message.kill_at);
        println!("{ACKNOWLEDGED}");
    }
    Ok(())
}
