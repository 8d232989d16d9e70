//! An owned lock guard that the body only borrows is held until after the commit.

use std::sync::Arc;

use idempotent_runtime::{idempotent, migrate};
use sqlx::sqlite::SqlitePoolOptions;
use sqlx::{SqliteTransaction, query};
use tokio::sync::{Mutex, OwnedMutexGuard};

struct Account {
    id: i64,
    cents: i64,
}

struct Job {
    id: i64,
    payload: String,
    account: OwnedMutexGuard<Account>,
}

#[idempotent(consumer = "guards.read", key = "{account.id}")]
async fn read(tx: &mut SqliteTransaction<'_>, account: OwnedMutexGuard<Account>) -> sqlx::Result<()> {
    query("SELECT ?").bind(account.cents).execute(&mut **tx).await.map(drop)
}

#[idempotent(consumer = "guards.change", key = "{account.id.to_string()}")]
async fn change(tx: &mut SqliteTransaction<'_>, mut account: OwnedMutexGuard<Account>) -> sqlx::Result<()> {
    account.cents += 1;
    Ok(())
}

#[idempotent(consumer = "guards.hold", key = "{id}")]
async fn hold(tx: &mut SqliteTransaction<'_>, id: String, _account: OwnedMutexGuard<Account>) -> sqlx::Result<()> {
    query("SELECT ?").bind(id).execute(&mut **tx).await.map(drop)
}

#[idempotent(consumer = "guards.inside", key = "{job.id}")]
async fn inside(tx: &mut SqliteTransaction<'_>, job: Job) -> sqlx::Result<()> {
    query("SELECT ?, ?").bind(job.id).bind(&job.payload).execute(&mut **tx).await.map(drop)
}

#[tokio::test]
async fn a_guard_is_held_until_the_commit() -> sqlx::Result<()> {
    let pool = SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    migrate(&pool).await?;
    let account = Arc::new(Mutex::new(Account { id: 1, cents: 0 }));
    let (watched, (sender, locked_at_commit)) = (Arc::clone(&account), std::sync::mpsc::channel());
    pool.acquire().await?.lock_handle().await?.set_commit_hook(move || sender.send(watched.try_lock().is_err()).is_ok());
    let lock = || Arc::clone(&account).try_lock_owned().unwrap();

    read(&pool, lock()).await?;
    change(&pool, lock()).await?;
    hold(&pool, "a".to_owned(), lock()).await?;
    inside(&pool, Job { id: 1, payload: String::new(), account: lock() }).await?;
    assert_eq!(locked_at_commit.try_iter().collect::<Vec<_>>(), [true; 4]);
    assert_eq!(lock().cents, 1);
    Ok(())
}
