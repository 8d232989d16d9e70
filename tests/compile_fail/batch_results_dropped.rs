//! The caller handles only the outer error of a batch, and would acknowledge the messages that failed.

#![deny(unused_must_use)]

use idempotent_runtime::{Claim, deliver_batch, idempotent, replay_batch};
use sqlx::{SqlitePool, SqliteTransaction};

struct Event {
    id: String,
}

type Handled = sqlx::Result<()>;

#[idempotent(key = "{event.id}", batch(name = "grant_credits", over = "event"))]
async fn grant_credit(tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO credits VALUES (?)").bind(&event.id).execute(&mut **tx).await.map(drop)
}

#[idempotent(key = "{event.id}", replay, batch(name = "refund_all", over = "event"))]
async fn refund(tx: &mut SqliteTransaction<'_>, event: &Event) -> Handled {
    sqlx::query("INSERT INTO refunds VALUES (?)").bind(&event.id).execute(&mut **tx).await.map(drop)
}

async fn caller(pool: &SqlitePool, events: Vec<Event>) -> sqlx::Result<()> {
    grant_credits(pool, &events).await?;
    refund_all(pool, &events).await?;
    deliver_batch(pool, [Claim::new("shop", 1)], async |_, _| Handled::Ok(())).await?;
    replay_batch(pool, [Claim::new("shop", 1)], async |_, _| Handled::Ok(())).await?;
    Ok(())
}

fn main() {
    let _ = caller;
}
