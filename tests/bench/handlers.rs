//! One handler, deduplicated in each of the ways that the benchmark compares.

use std::collections::HashSet;
use std::time::Duration;

use idempotency_kit::{IdempotencyExecutor, IdempotencyKey, RedisStore};
use idempotent_runtime::idempotent;
use sqlx::{Pool, Transaction};

use crate::backend::Backend;

#[derive(Clone)]
pub(crate) struct Credit {
    pub(crate) id: String,
    pub(crate) account: i32,
    /// Makes the handler return `RowNotFound` after its write.
    pub(crate) fails: bool,
}

pub(crate) fn random_id() -> String {
    format!("evt_{:016x}", fastrand::u64(..))
}

async fn apply<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
    DB::add_cent(tx, event.account).await?;
    if event.fails { Err(sqlx::Error::RowNotFound) } else { Ok(()) }
}

#[cfg_attr(feature = "batch", idempotent(key = "{event.id}", batch(name = "credit_batch", over = "event")))]
#[cfg_attr(not(feature = "batch"), idempotent(key = "{event.id}", consumer = "bench.credit"))]
pub(crate) async fn credit<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
    apply(tx, event).await
}

pub(crate) async fn hand_written<DB: Backend>(pool: &Pool<DB>, event: &Credit) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    if !DB::insert_id(&mut tx, &event.id).await? {
        return tx.rollback().await;
    }
    apply(&mut tx, event).await?;
    tx.commit().await
}

/// Unlike `batch`, this fails as a whole if one message fails.
pub(crate) async fn hand_written_batch<DB: Backend>(pool: &Pool<DB>, events: &[Credit]) -> sqlx::Result<()> {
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

pub(crate) async fn with_redis<DB: Backend>(pool: &Pool<DB>, store: &RedisStore, event: &Credit) -> crate::Result<()> {
    let key = IdempotencyKey::derive("bench", event.id.as_bytes())?;
    let work = || async {
        let mut tx = pool.begin().await?;
        apply(&mut tx, event).await?;
        tx.commit().await?;
        Ok::<_, sqlx::Error>(Vec::new())
    };
    IdempotencyExecutor::execute(store, &key, Duration::from_mins(1), work).await?;
    Ok(())
}
