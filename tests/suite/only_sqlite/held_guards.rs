//! A lock guard that the body does not move is held until after the commit, and need not be `Sync`.

use std::cell::Cell;
use std::sync::Arc;

use idempotent_runtime::{idempotent, migrate};
use sqlx::sqlite::SqlitePoolOptions;
use sqlx::{SqliteTransaction, query};
use tokio::sync::{Mutex, OwnedMutexGuard};

struct Account {
    id: i64,
    uses: Cell<i64>,
}

type Locked = OwnedMutexGuard<Account>;

struct Settings {
    fee: i64,
}

type SharedSettings = &'static Settings;

struct Job {
    id: i64,
    shop: Option<String>,
    runs: Cell<i64>,
    settings: &'static Settings,
    account: Locked,
}

impl Job {
    #[idempotent(consumer = "arguments.method", key = "{self.id}")]
    #[tracing::instrument(skip_all, fields(id = self.id))]
    async fn method(self, tx: &mut SqliteTransaction<'_>) -> sqlx::Result<()> {
        query("SELECT ?").bind(self.id).execute(&mut **tx).await.map(drop)
    }
}

#[idempotent(consumer = "arguments.copy", key = "{account.id}")]
async fn copy(tx: &mut SqliteTransaction<'_>, account: Locked) -> sqlx::Result<()> {
    query("SELECT ?").bind(account.id).execute(&mut **tx).await.map(drop)
}

#[idempotent(consumer = "arguments.change", key = "{account.id.to_string()}")]
async fn change(_tx: &mut SqliteTransaction<'_>, mut account: Locked) -> sqlx::Result<()> {
    account.id += 1;
    Ok(())
}

#[idempotent(consumer = "arguments.unused", key = "{id}")]
async fn unused(tx: &mut SqliteTransaction<'_>, id: String, _account: Locked) -> sqlx::Result<()> {
    query("SELECT ?").bind(id).execute(&mut **tx).await.map(drop)
}

#[idempotent(consumer = "arguments.nested", key = "{job.id}")]
async fn nested(tx: &mut SqliteTransaction<'_>, job: Job, settings: SharedSettings) -> sqlx::Result<()> {
    query("SELECT ?").bind(job.settings.fee + settings.fee).execute(&mut **tx).await?;
    job.runs.set(job.account.uses.get());
    tracing::debug!(job.kind = "nested", job = job.id);
    Ok(())
}

#[idempotent(consumer = "arguments.template", key = "{job.id}", sender = "{job.shop.unwrap_or_default()}")]
async fn template_moves(tx: &mut SqliteTransaction<'_>, job: Job) -> sqlx::Result<()> {
    query("SELECT ?").bind(job.id).execute(&mut **tx).await.map(drop)
}

#[idempotent(consumer = "arguments.pattern", key = "{id}")]
async fn pattern(tx: &mut SqliteTransaction<'_>, Job { id, settings, account, .. }: Job) -> sqlx::Result<()> {
    query("SELECT ?").bind(settings.fee + account.id).execute(&mut **tx).await.map(drop)
}

#[tokio::test]
async fn an_argument_is_held_until_the_commit() -> sqlx::Result<()> {
    let pool = SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    migrate(&pool).await?;
    let account = Arc::new(Mutex::new(Account { id: 1, uses: Cell::new(0) }));
    let (watched, (sender, locked_at_commit)) = (Arc::clone(&account), std::sync::mpsc::channel());
    pool.acquire()
        .await?
        .lock_handle()
        .await?
        .set_commit_hook(move || sender.send(watched.try_lock().is_err()).is_ok());

    let deliveries = tokio::spawn(async move {
        let lock = || Arc::clone(&account).try_lock_owned().unwrap();
        let settings = &Settings { fee: 1 };
        let job = || Job { id: 1, shop: Some("a".to_owned()), runs: Cell::new(0), settings, account: lock() };
        job().method(&pool).await?;
        copy(&pool, lock()).await?;
        change(&pool, lock()).await?;
        assert_eq!(lock().id, 2);
        unused(&pool, "a".to_owned(), lock()).await?;
        nested(&pool, job(), settings).await?;
        template_moves(&pool, job()).await?;
        pattern(&pool, job()).await
    });
    deliveries.await.unwrap()?;
    assert_eq!(locked_at_commit.try_iter().collect::<Vec<_>>(), [true; 7]);
    Ok(())
}
