//! If a body only names fields of an owned argument, those that it does not move live until after the commit.

use std::cell::Cell;
use std::ops::Deref;
use std::sync::{Arc, mpsc};

use idempotent_runtime::idempotent;
use sqlx::{SqlitePool, SqliteTransaction, query};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::migrated_pool;

struct Id(u64);

impl Id {
    fn value(self) -> u64 {
        self.0
    }
}

struct Settings {
    fee: i64,
}

/// The `Cell` makes it `Send` but not `Sync`.
struct Deposit {
    id: u64,
    reference: Id,
    memo: String,
    note: Option<String>,
    tags: Vec<String>,
    reads: Cell<u8>,
    settings: &'static Settings,
    lock: OwnedMutexGuard<u8>,
}

struct Envelope {
    deposit: Deposit,
    shard: Option<String>,
    shared: Arc<Settings>,
}

/// A broker's message, with fields of its own and others behind `Deref`.
struct Delivery {
    payload: String,
    shared: Arc<Settings>,
    lock: OwnedMutexGuard<u8>,
}

impl Deref for Delivery {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.shared
    }
}

struct Json<T>(T);

async fn store(tx: &mut SqliteTransaction<'_>, text: String) -> sqlx::Result<()> {
    query("SELECT ?").bind(text).execute(&mut **tx).await.map(drop)
}

impl Deposit {
    #[idempotent(key = "{self.id}")]
    async fn moved_from_self(self, tx: &mut SqliteTransaction<'_>) -> sqlx::Result<()> {
        store(tx, self.memo).await
    }
}

#[idempotent(key = "{deposit.id}")]
async fn moved_beside_borrows(tx: &mut SqliteTransaction<'_>, deposit: Deposit) -> sqlx::Result<String> {
    store(tx, deposit.memo).await?;
    deposit.reads.set(*deposit.lock);
    Ok(format!("{} {:?}", deposit.settings.fee, deposit.note))
}

#[idempotent(key = "{deposit.id}")]
async fn moved_by_methods_and_loops(tx: &mut SqliteTransaction<'_>, deposit: Deposit) -> sqlx::Result<()> {
    for tag in deposit.tags {
        store(tx, tag).await?;
    }
    store(tx, deposit.note.map_or_else(move || deposit.memo, |note| note)).await
}

#[idempotent(key = "{deposit.id}")]
async fn moved_and_replaced(tx: &mut SqliteTransaction<'_>, mut deposit: Deposit) -> sqlx::Result<String> {
    store(tx, deposit.memo).await?;
    deposit.memo = String::new();
    Ok(deposit.memo)
}

#[idempotent(key = "{deposit.id}")]
async fn moved_and_logged(tx: &mut SqliteTransaction<'_>, deposit: Deposit) -> sqlx::Result<()> {
    tracing::debug!(deposit = deposit.id, deposit.kind = "credit", deposit.memo = %deposit.memo, "stored a deposit");
    #[cfg(all(unix, windows))]
    let _ = deposit.absent;
    store(tx, deposit.memo).await
}

#[idempotent(key = "{deposit.reference.value()}")]
async fn moved_by_template_and_body(tx: &mut SqliteTransaction<'_>, deposit: Deposit) -> sqlx::Result<()> {
    store(tx, deposit.memo).await
}

#[idempotent(key = "{id}")]
async fn moved_from_unkeyed(tx: &mut SqliteTransaction<'_>, id: u64, deposit: Deposit) -> sqlx::Result<()> {
    store(tx, deposit.memo).await
}

#[idempotent(key = "{deposit.id}")]
async fn moved_from_pattern(tx: &mut SqliteTransaction<'_>, Json(deposit): Json<Deposit>) -> sqlx::Result<()> {
    store(tx, deposit.memo).await
}

#[idempotent(key = "{pair.0}")]
async fn moved_from_tuple(tx: &mut SqliteTransaction<'_>, pair: (u64, (String, Deposit))) -> sqlx::Result<()> {
    store(tx, pair.1.0).await
}

#[idempotent(key = "{envelope.deposit.id}")]
async fn moved_from_nested(tx: &mut SqliteTransaction<'_>, envelope: Envelope) -> sqlx::Result<i64> {
    store(tx, envelope.deposit.memo).await?;
    envelope.deposit.reads.set(1);
    Ok(envelope.shared.fee + envelope.deposit.settings.fee)
}

#[idempotent(key = "{envelope.deposit.id}", sender = "{envelope.shard.unwrap_or_default()}")]
async fn moved_by_template_and_pattern(tx: &mut SqliteTransaction<'_>, envelope: Envelope) -> sqlx::Result<()> {
    let Deposit { memo, .. } = envelope.deposit;
    store(tx, memo).await
}

#[idempotent(key = "{delivery.payload}")]
async fn moved_beside_deref(tx: &mut SqliteTransaction<'_>, delivery: Delivery) -> sqlx::Result<()> {
    store(tx, delivery.payload).await
}

#[idempotent(key = "{deposit.id}")]
async fn lock_is_moved(_tx: &mut SqliteTransaction<'_>, deposit: Deposit) -> sqlx::Result<()> {
    drop(deposit.lock);
    Ok(())
}

struct Job<T> {
    id: u64,
    shard: Option<String>,
    payload: T,
}

#[idempotent(key = "{job.id}", sender = "{job.shard.unwrap_or_default()}")]
async fn generic<T: ToString>(tx: &mut SqliteTransaction<'_>, job: Job<T>) -> sqlx::Result<()> {
    let text = job.payload.to_string();
    store(tx, text).await
}

fn spawn_generic<T: ToString + Send + 'static>(pool: SqlitePool, job: Job<T>) {
    tokio::spawn(async move { generic(&pool, job).await });
}

#[tokio::test]
async fn a_lock_in_another_field_is_held_until_the_commit() -> sqlx::Result<()> {
    let pool = migrated_pool().await;
    let mutex = Arc::new(Mutex::new(0));
    let (watched, (sender, locked_at_commit)) = (Arc::clone(&mutex), mpsc::channel());
    let hook = move || sender.send(watched.try_lock().is_err()).is_ok();
    pool.acquire().await?.lock_handle().await?.set_commit_hook(hook);

    let deliveries = tokio::spawn(async move {
        let lock = || Arc::clone(&mutex).try_lock_owned().unwrap();
        let shared = || Arc::new(Settings { fee: 1 });
        let deposit = || Deposit {
            id: 1,
            reference: Id(1),
            memo: String::new(),
            note: None,
            tags: vec![String::new()],
            reads: Cell::new(0),
            settings: &Settings { fee: 1 },
            lock: lock(),
        };
        deposit().moved_from_self(&pool).await?;
        moved_beside_borrows(&pool, deposit()).await?;
        moved_by_methods_and_loops(&pool, deposit()).await?;
        moved_and_replaced(&pool, deposit()).await?;
        moved_and_logged(&pool, deposit()).await?;
        moved_by_template_and_body(&pool, deposit()).await?;
        moved_from_unkeyed(&pool, 1, deposit()).await?;
        moved_from_pattern(&pool, Json(deposit())).await?;
        moved_from_tuple(&pool, (1, (String::new(), deposit()))).await?;
        let envelope = || Envelope { deposit: deposit(), shard: Some("a".to_owned()), shared: shared() };
        moved_from_nested(&pool, envelope()).await?;
        moved_by_template_and_pattern(&pool, envelope()).await?;
        moved_beside_deref(&pool, Delivery { payload: "a".to_owned(), shared: shared(), lock: lock() }).await?;
        lock_is_moved(&pool, deposit()).await
    });
    deliveries.await.unwrap()?;
    assert_eq!(locked_at_commit.try_iter().collect::<Vec<_>>(), [[true; 12].as_slice(), &[false]].concat());
    Ok(())
}
