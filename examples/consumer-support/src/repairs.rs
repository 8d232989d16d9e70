//! Keeps the messages that [need a repair](idempotent_runtime::needs_repair) in a table that no redrive reads.
//!
//! The examples' README says what to do with them.

use std::fmt::Display;

use idempotent_runtime::dead_letter;
use sqlx::{PgPool, PgTransaction};

use crate::database::create_tables;
use crate::outage;
use crate::shutdown::Shutdown;
use crate::timeout::with_database_timeout;

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS messages_to_repair (
        consumer  text NOT NULL,
        key       text NOT NULL,
        payload   bytea NOT NULL,
        error     text NOT NULL,
        failed_at timestamptz NOT NULL DEFAULT now()
    );
    -- `CREATE INDEX IF NOT EXISTS` would fail for a service that shares the table, but does not own it.
    DO $$ BEGIN
        IF to_regclass('messages_to_repair_lookup') IS NULL THEN
            -- Unlike a B-tree, a hash index accepts keys of any length. It has only one column.
            CREATE INDEX messages_to_repair_lookup ON messages_to_repair USING hash ((ARRAY[consumer, key]));
        END IF;
    END $$";

/// Creates the table. [`open_database`](crate::open_database) calls this.
///
/// # Errors
///
/// Fails if the database is unreachable, or the account may not create the table.
pub async fn create_table(pool: &PgPool) -> sqlx::Result<()> {
    with_database_timeout(create_tables(pool, SCHEMA)).await
}

/// Stores a message, which the caller then acknowledges.
///
/// A redelivery would not report the error again. So this tries for as long as the process lives, even if it is cancelled.
pub async fn store(pool: &PgPool, consumer: &'static str, key: &str, payload: &[u8], error: impl Display) {
    let (pool, key, payload) = (pool.clone(), escape_nul(key), payload.to_vec());
    let error = escape_nul(&format!("{error:#}"));
    eprintln!("{consumer}: {key:?} needs a repair: {error}");

    // A job queue drops its running jobs when it loses the database.
    let task = tokio::spawn(async move {
        let insert = || {
            sqlx::query("INSERT INTO messages_to_repair (consumer, key, payload, error) VALUES ($1, $2, $3, $4)")
                .bind(consumer)
                .bind(&key)
                .bind(&payload)
                .bind(&error)
                .execute(&pool)
        };
        outage::retry_database(&Shutdown::new(), insert).await
    });
    if !matches!(task.await, Ok(Ok(_))) {
        // The runtime is stopping. Returning would let the caller acknowledge the message.
        std::future::pending::<()>().await;
    }
}

/// Keeps a handler from running another copy of a stored message, which may have left writes but no claim.
///
/// # Errors
///
/// Returns a dead letter if the table has `key` for this consumer.
pub async fn check(tx: &mut PgTransaction<'_>, consumer: &str, key: &str) -> sqlx::Result<()> {
    let select = "SELECT FROM messages_to_repair WHERE ARRAY[consumer, key] = ARRAY[$1, $2]";
    match sqlx::query(select).bind(consumer).bind(escape_nul(key)).fetch_optional(&mut **tx).await? {
        Some(_) => Err(dead_letter(format!("{key:?} is in `messages_to_repair`: repair it first"))),
        None => Ok(()),
    }
}

/// PostgreSQL cannot store NUL as text.
fn escape_nul(text: &str) -> String {
    text.replace('\0', "\\0")
}
