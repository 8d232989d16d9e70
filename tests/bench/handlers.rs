//! One handler, deduplicated in each of the ways that the benchmark compares.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use idempotency_kit::{IdempotencyExecutor, IdempotencyKey, RedisStore};
use idempotent_runtime::idempotent;
use sqlx::{Pool, Transaction};

use crate::backend::Backend;

#[derive(Clone)]
pub(crate) struct Credit {
    pub(crate) id: String,
    pub(crate) account: i32,
    pub(crate) action: Action,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Action {
    Deposit,
    /// Deposits, and then returns `RowNotFound`.
    Fail,
    /// Takes the cent from another account, and then holds both locks for `pause`.
    Transfer {
        payer: i32,
        pause: Duration,
    },
}

pub(crate) fn random_id() -> String {
    format!("evt_{:016x}", fastrand::u64(..))
}

async fn apply<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
    match event.action {
        Action::Deposit => DB::add_cent(tx, event.account).await,
        Action::Fail => DB::add_cent(tx, event.account).await.and(Err(sqlx::Error::RowNotFound)),
        Action::Transfer { payer, pause } => {
            // Locking in order keeps single deliveries free of deadlocks.
            let mut bookings = [(payer, -1), (event.account, 1)];
            bookings.sort_unstable();
            for (account, cents) in bookings {
                DB::book(tx, account, cents).await?;
            }
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            Ok(())
        }
    }
}

#[idempotent(key = "{event.id}", consumer = "bench.credit", batch(name = "credit_batch", over = "event"))]
pub(crate) async fn credit<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
    apply(tx, event).await
}

#[idempotent(key = "{event.id}", consumer = "bench.each", each = "event in events")]
pub(crate) async fn credit_each<DB: Backend>(tx: &mut Transaction<'_, DB>, events: Vec<Credit>) -> sqlx::Result<()> {
    let mut totals = BTreeMap::<i32, i32>::new();
    for event in &events {
        *totals.entry(event.account).or_default() += 1;
    }
    let rows: Vec<_> = totals.iter().map(|(account, cents)| format!("({account}, {cents}, 0)")).collect();
    DB::run_sql(tx, &format!("INSERT INTO accounts VALUES {} {}", rows.join(", "), DB::CREDIT_ALL_END)).await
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
