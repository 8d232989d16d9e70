//! The return value borrows from an argument.

use idempotent_runtime::{Outcome, idempotent};
use sqlx::{SqlitePool, SqliteTransaction};

struct Event {
    id: String,
}

#[idempotent(key = "{event.id}")]
async fn named<'a>(tx: &mut SqliteTransaction<'_>, event: &'a Event) -> Result<&'a str, sqlx::Error> {
    sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(&event.id)
}

/// The transaction shares its lifetime with the message.
#[idempotent(key = "{event.id}")]
async fn shared_lifetime<'a>(tx: &'a mut SqliteTransaction<'a>, event: &'a Event) -> Result<&'a str, sqlx::Error> {
    sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(&event.id)
}

/// Lifetimes that only the transaction uses.
#[idempotent(key = "{event.id}")]
async fn transaction_lifetimes<'t, 'c>(tx: &'t mut SqliteTransaction<'c>, event: &Event) -> sqlx::Result<usize> {
    sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(event.id.len())
}

/// Bounded lifetimes.
#[idempotent(key = "{left}:{right}")]
async fn outliving<'a, 'b>(
    _tx: &mut SqliteTransaction<'_>,
    left: &'a str,
    right: &'b str,
) -> sqlx::Result<(&'a str, &'b str)>
where
    'b: 'a,
{
    Ok((if left.is_empty() { right } else { left }, right))
}

struct Refused<T>(T);

impl From<sqlx::Error> for Refused<&'static str> {
    fn from(_: sqlx::Error) -> Self {
        Self("the database")
    }
}

/// Errors are not replayed, so they may contain references.
#[idempotent(key = "{id}", replay, allow(replay_without_sender))]
async fn replayed(_tx: &mut SqliteTransaction<'_>, id: u64) -> Result<u64, Refused<&'static str>> {
    if id == 0 { Err(Refused("zero")) } else { Ok(id) }
}

async fn callers(pool: &SqlitePool) -> sqlx::Result<()> {
    let event = Event { id: "a".to_owned() };
    let outcome: Outcome<&str> = named(pool, &event).await?;
    let _ = outcome.value().map(str::len);
    shared_lifetime(pool, &event).await?;
    transaction_lifetimes(pool, &event).await?;
    outliving(pool, "a", "b").await?;
    replayed(pool, 1).await.map_err(|refused| sqlx::Error::Protocol(refused.0.to_owned()))?;
    Ok(())
}
