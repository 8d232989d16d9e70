//! One handler, deduplicated by each of the library's options and by `idempotency-kit`.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use idempotency_kit::{IdempotencyExecutor, IdempotencyKey, RedisStore};
use idempotent_runtime::{UnixSeconds, idempotent};
use serde::{Deserialize, Serialize};
use sqlx::{Pool, Transaction};

use crate::backend::Backend;

#[derive(Clone)]
pub(crate) struct Credit {
    pub(crate) id: String,
    pub(crate) account: i32,
    pub(crate) action: Action,
    pub(crate) created: UnixSeconds,
    /// The entity of `sequence`.
    pub(crate) stream: u64,
    /// The message's position in its stream.
    pub(crate) number: i64,
}

/// The value that `replay` stores.
#[derive(Deserialize, Serialize)]
pub(crate) struct Receipt {
    account: i32,
    cents: i64,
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

impl Credit {
    /// Creates a message with a new id. It is the first of stream 0.
    pub(crate) fn new(account: i32, action: Action) -> Self {
        let now = UNIX_EPOCH.elapsed().expect("the clock is past 1970").as_secs().cast_signed();
        Self { id: random_id(), account, action, created: UnixSeconds(now), stream: 0, number: 0 }
    }

    pub(crate) fn receipt(&self) -> Receipt {
        Receipt { account: self.account, cents: 1 }
    }
}

pub(crate) fn random_id() -> String {
    format!("evt_{:016x}", fastrand::u64(..))
}

pub(crate) async fn apply<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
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

#[idempotent(key = "{event.id}", consumer = "bench.replay", replay, sender = "bench", allow(replay_without_sender))]
pub(crate) async fn replay<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<Receipt> {
    apply(tx, event).await?;
    Ok(event.receipt())
}

#[idempotent(key = "{event.id}", consumer = "bench.dated", occurred_at = "event.created", retention = "7d")]
pub(crate) async fn occurred_at<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
    apply(tx, event).await
}

#[idempotent(consumer = "bench.stream", sequence(entity = "{event.stream}", number = "event.number"))]
pub(crate) async fn sequence<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
    apply(tx, event).await
}

#[idempotent(
    key = "{event.id}",
    consumer = "bench.both",
    sequence(entity = "{event.stream}", number = "event.number", ties = "skip")
)]
pub(crate) async fn key_and_sequence<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
    apply(tx, event).await
}

#[idempotent(key = "{event.id}", consumer = "bench.joined", join)]
async fn joined<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
    apply(tx, event).await
}

/// Calls the joined handler in a transaction of the application's own.
pub(crate) async fn join<DB: Backend>(pool: &Pool<DB>, event: &Credit) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    _ = joined(&mut tx, event).await?;
    tx.commit().await
}

/// Calls the joined handler from another handler.
#[idempotent(key = "{event.id}", consumer = "bench.outer", batch(name = "outer_batch", over = "event"))]
pub(crate) async fn outer<DB: Backend>(tx: &mut Transaction<'_, DB>, event: &Credit) -> sqlx::Result<()> {
    joined(tx, event).await.map(drop)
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
