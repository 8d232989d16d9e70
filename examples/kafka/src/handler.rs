//! Writes a record to the database, either as a credit or as a dead letter.

use idempotent_runtime::{Claim, Template, dead_letter, deliver, idempotent, needs_repair};
use sqlx::{PgExecutor, PgPool, PgTransaction};

use crate::failover::{Finished, Server};

pub(crate) const SCHEMA: &str = r#"
    CREATE TABLE IF NOT EXISTS accounts (name text PRIMARY KEY, cents bigint NOT NULL);
    CREATE TABLE IF NOT EXISTS topic_ids (topic text PRIMARY KEY, id text NOT NULL);
    CREATE TABLE IF NOT EXISTS dead_letters (
        partition int,
        "offset"  bigint,
        payload   bytea,
        error     text,
        PRIMARY KEY (partition, "offset")
    )"#;

pub(crate) const TOPIC: &str = "credits";

/// Must match `consumer` in the attribute below.
pub(crate) const CONSUMER: &str = "billing.credits";

/// Must match `entity` in the attribute below.
pub(crate) fn entity(partition: &i32) -> sqlx::Result<Template<'_>> {
    Template::new("credits/{record.partition}", &[partition])
}

pub(crate) struct Record {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// `None` for a tombstone.
    pub(crate) payload: Option<Vec<u8>>,
    pub(crate) failed_attempts: u32,
}

#[derive(serde::Deserialize)]
struct CreditGranted {
    account: String,
    cents: i64,
}

/// Adds a credit to its account.
///
/// The offset identifies the record. If the producer can publish an event twice, call a second handler from here,
/// with `join`, the event's id as its `key`, and `retention = "30d"`, and spawn `purge_every`.
// Before you deploy a copy, change `consumer` and `CONSUMER` to a name of your own.
#[idempotent(
    consumer = "billing.credits",
    sequence(entity = "credits/{record.partition}", number = "record.offset"),
    batch(name = "grant_credits", over = "record")
)]
pub(crate) async fn grant_credit(tx: &mut PgTransaction<'_>, server: &Server, record: &Record) -> sqlx::Result<()> {
    server.check(tx).await?;
    // A tombstone tells Kafka to compact a key away. It does not take back a credit.
    let Some(payload) = &record.payload else { return Ok(()) };
    // Parsing here keeps a malformed record in order: the position cannot pass it until it is dead-lettered.
    let event: CreditGranted = serde_json::from_slice(payload).map_err(dead_letter)?;
    sqlx::query("INSERT INTO accounts VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET cents = accounts.cents + $2")
        .bind(event.account)
        .bind(event.cents)
        .execute(&mut **tx)
        .await?;
    Ok(())
}

/// Stores a dead letter and advances the partition's position, in one transaction.
///
/// If the position stayed behind, a restart would ask for this record again, and fail once Kafka had deleted it.
pub(crate) async fn store_dead_letter(
    pool: &PgPool,
    finished: &Finished,
    record: &Record,
    error: &sqlx::Error,
) -> sqlx::Result<()> {
    let insert = async |tx: &mut PgTransaction<'_>| insert_dead_letter(&mut **tx, record, error).await;
    advance(pool, finished, record.partition, record.offset, insert).await
}

/// Moves a partition's position to `offset` and does `work`, in one transaction, unless it is that far already.
pub(crate) async fn advance(
    pool: &PgPool,
    finished: &Finished,
    partition: i32,
    offset: i64,
    work: impl AsyncFnOnce(&mut PgTransaction<'_>) -> sqlx::Result<()>,
) -> sqlx::Result<()> {
    let claim = Claim::in_sequence(CONSUMER, entity(&partition)?, offset)?;
    let server = finished.verify(pool).await?;
    deliver(pool, &claim, async |tx| {
        server.check(tx).await?;
        work(tx).await
    })
    .await?;
    finished.record(partition, offset);
    Ok(())
}

/// Stores a dead letter, and leaves the position as it is.
///
/// One that needs a repair gets no payload, because at a new offset nothing could keep its work from being repeated.
pub(crate) async fn insert_dead_letter(
    executor: impl PgExecutor<'_>,
    record: &Record,
    error: &sqlx::Error,
) -> sqlx::Result<()> {
    let payload = if needs_repair(error) { None } else { record.payload.as_ref() };
    let insert = r#"
        INSERT INTO dead_letters VALUES ($1, $2, $3, $4)
        ON CONFLICT (partition, "offset") DO UPDATE SET payload = NULL, error = $4 WHERE $3 IS NULL"#;
    sqlx::query(insert)
        .bind(record.partition)
        .bind(record.offset)
        .bind(payload)
        .bind(error.to_string().replace('\0', "\\0")) // PostgreSQL text cannot contain NUL.
        .execute(executor)
        .await?;
    Ok(())
}
