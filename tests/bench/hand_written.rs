//! The handler with SQL that an application would write to do each option's job without the library.
//!
//! | option | statements between `BEGIN` and `COMMIT` |
//! |---|---|
//! | `key` | `INSERT ... ON CONFLICT DO NOTHING`, or `INSERT IGNORE`, and the update |
//! | `replay` | as for `key`, and an `UPDATE` that stores the JSON |
//! | a replayed duplicate | the insert, and a `SELECT` of the JSON, which is then parsed |
//! | `occurred_at` | as for `key`; the insert counts the expiry from the later of now and the event, and returns the server's time for the check of the event's age |
//! | `sequence` alone | an upsert that moves the entity's position only forwards, and the update |
//! | `key` and `sequence` | the insert, the upsert and the update |
//! | `join` | as for `key`, inside a savepoint, so that an error leaves the caller's transaction usable |
//! | `batch` | one insert for all claims, and an update for each new one; it fails as a whole if one message fails |

use std::collections::HashSet;

use sqlx::{Connection as _, Pool, Transaction};

use crate::Result;
use crate::backend::Backend;
use crate::handlers::{Credit, Receipt, apply};

const RETENTION_SECONDS: i64 = 7 * 24 * 60 * 60;

pub(crate) async fn key<DB: Backend>(pool: &Pool<DB>, event: &Credit) -> sqlx::Result<()> {
    claim_and_apply(pool.begin().await?, event).await
}

pub(crate) async fn replay<DB: Backend>(pool: &Pool<DB>, event: &Credit) -> Result<Receipt> {
    let mut tx = pool.begin().await?;
    if !DB::insert_id(&mut tx, &event.id).await? {
        let value = DB::fetch_value(&mut tx, &event.id).await?;
        tx.rollback().await?;
        return Ok(serde_json::from_str(&value)?);
    }
    apply(&mut tx, event).await?;
    let receipt = event.receipt();
    DB::store_value(&mut tx, &event.id, &serde_json::to_string(&receipt)?).await?;
    tx.commit().await?;
    Ok(receipt)
}

pub(crate) async fn occurred_at<DB: Backend>(pool: &Pool<DB>, event: &Credit) -> Result<()> {
    let mut tx = pool.begin().await?;
    let Some(now) = DB::insert_dated_id(&mut tx, &event.id, event.created.0).await? else {
        return Ok(tx.rollback().await?);
    };
    if now - event.created.0 > RETENTION_SECONDS {
        return Err("the message is older than the retention".into());
    }
    apply(&mut tx, event).await?;
    Ok(tx.commit().await?)
}

pub(crate) async fn sequence<DB: Backend>(pool: &Pool<DB>, event: &Credit) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    if !DB::advance(&mut tx, event.stream, event.number).await? {
        return tx.rollback().await;
    }
    apply(&mut tx, event).await?;
    tx.commit().await
}

pub(crate) async fn key_and_sequence<DB: Backend>(pool: &Pool<DB>, event: &Credit) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    if !DB::insert_id(&mut tx, &event.id).await? || !DB::advance(&mut tx, event.stream, event.number).await? {
        return tx.rollback().await;
    }
    apply(&mut tx, event).await?;
    tx.commit().await
}

/// Works inside a savepoint, so that an error leaves the caller's transaction usable and without the claim.
pub(crate) async fn join<DB: Backend>(pool: &Pool<DB>, event: &Credit) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    claim_and_apply(tx.begin().await?, event).await?;
    tx.commit().await
}

/// Unlike `batch`, this fails as a whole if one message fails.
pub(crate) async fn batch<DB: Backend>(pool: &Pool<DB>, events: &[Credit]) -> sqlx::Result<()> {
    let ids = events.iter().map(|event| event.id.as_str()).collect::<Vec<_>>();
    let mut tx = pool.begin().await?;
    let mut new = DB::insert_ids(&mut tx, &ids).await?.into_iter().collect::<HashSet<_>>();
    for event in events {
        if new.remove(&event.id) {
            apply(&mut tx, event).await?;
        }
    }
    tx.commit().await
}

async fn claim_and_apply<DB: Backend>(mut tx: Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
    if !DB::insert_id(&mut tx, &event.id).await? {
        return tx.rollback().await;
    }
    apply(&mut tx, event).await?;
    tx.commit().await
}
