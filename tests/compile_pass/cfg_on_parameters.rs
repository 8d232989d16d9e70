//! `#[cfg]` on a parameter also applies to the code generated for it.

use idempotent_runtime::{Claim, idempotent};
use sqlx::{SqlitePool, SqliteTransaction};

struct Message {
    id: u64,
    body: String,
}

#[idempotent(key = "{message.id}")]
async fn conditional(
    tx: &mut SqliteTransaction<'_>,
    #[cfg(false)] gone: Nowhere,
    #[cfg(true)] message: &Message,
    #[cfg(false)] message: &Nowhere,
    #[cfg(false)] _: Nowhere,
    #[cfg(false)] Nowhere { field, .. }: Nowhere,
    #[cfg(true)]
    #[claim]
    claim: &Claim,
) -> sqlx::Result<String> {
    sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(format!("{}{}", message.body, claim.idempotency_key("a")))
}

#[idempotent(key = "{id}")]
async fn conditional_transaction(#[cfg(true)] tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<u64> {
    sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(id)
}

#[idempotent(key = "{id}")]
async fn conditional_field(
    _: &mut SqliteTransaction<'_>,
    Message {
        id,
        #[cfg(false)]
        nowhere,
        #[cfg(true)]
        body,
        ..
    }: Message,
) -> sqlx::Result<String> {
    Ok(format!("{id}{body}"))
}

#[idempotent(key = "{id}", sender = "{source}")]
async fn conditional_claim(
    #[cfg(true)] _: &mut SqliteTransaction<'_>,
    id: u64,
    #[cfg(true)] source: &str,
    #[cfg(false)]
    #[claim]
    claim: &Claim,
) -> sqlx::Result<u64> {
    Ok(id)
}

async fn callers(pool: &SqlitePool) -> sqlx::Result<()> {
    let message = Message { id: 1, body: "a".to_owned() };
    conditional(pool, &message).await?;
    conditional_transaction(pool, 1).await?;
    conditional_field(pool, message).await?;
    conditional_claim(pool, 1, "a").await?;
    Ok(())
}
