//! The caller asks for each message's result, and reads none, so it would acknowledge the messages that failed.

#![deny(unused_must_use)]

use idempotent_runtime::{idempotent, per_message};
use sqlx::{SqlitePool, SqliteTransaction};

#[idempotent(key = "{id}", batch(name = "grant_credits", over = "id"))]
async fn grant_credit(tx: &mut SqliteTransaction<'_>, id: &str) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO credits VALUES (?)").bind(id).execute(&mut **tx).await.map(drop)
}

async fn caller(pool: &SqlitePool, ids: &[&str]) -> sqlx::Result<()> {
    per_message(grant_credits(pool, ids).await)?;
    Ok(())
}

fn main() {
    let _ = caller;
}
