//! A trait declares the rewritten signature, and the future is `Send` whenever the body is.

use std::fmt::Debug;
use std::future::Future;
use std::sync::Arc;

use idempotent_runtime::{Database, KeyPart, Outcome, idempotent};
use sqlx::{Sqlite, SqlitePool, SqliteTransaction, Transaction};

trait Ledger {
    fn grant(&self, pool: &SqlitePool, id: u64) -> impl Future<Output = sqlx::Result<Outcome<u64>>> + Send;
}

struct Books;

impl Ledger for Books {
    #[idempotent(key = "{id}")]
    async fn grant(&self, tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<u64> {
        sqlx::query("SELECT 1").execute(&mut **tx).await?;
        Ok(id)
    }
}

trait WithDefault: Sync {
    #[allow(async_fn_in_trait)]
    #[idempotent(key = "{id}")]
    async fn grant_by_default(&self, tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<u64> {
        sqlx::query("SELECT 1").execute(&mut **tx).await?;
        Ok(id)
    }
}

impl WithDefault for Books {}

#[derive(Debug)]
struct Wrapper<T>(T);

impl<T: KeyPart + Debug + Sync> Wrapper<T> {
    #[idempotent(key = "{self.0}")]
    async fn handle<U: Debug + Sync>(&self, tx: &mut SqliteTransaction<'_>, with: &U) -> sqlx::Result<String> {
        sqlx::query("SELECT 1").execute(&mut **tx).await?;
        Ok(format!("{self:?}{with:?}"))
    }
}

#[idempotent(key = "{id}")]
async fn generic<T: KeyPart + Sync>(tx: &mut SqliteTransaction<'_>, id: &T, number: u64) -> sqlx::Result<u64> {
    sqlx::query("SELECT 1").execute(&mut **tx).await?;
    Ok(number)
}

/// An argument that is not `Sync` is held across an await.
#[idempotent(key = "{id}")]
async fn not_sync(tx: &mut SqliteTransaction<'_>, id: u64, cell: std::cell::Cell<u8>) -> sqlx::Result<u64> {
    sqlx::query("SELECT 1").execute(&mut **tx).await?;
    cell.set(1);
    Ok(id)
}

#[idempotent(key = "{id}")]
async fn over_any_database<DB: Database>(_tx: &mut Transaction<'_, DB>, id: u64) -> sqlx::Result<u64> {
    Ok(id)
}

async fn callers(pool: SqlitePool) -> sqlx::Result<()> {
    let (books, task_pool) = (Arc::new(Books), pool.clone());
    tokio::spawn(async move {
        books.grant(&task_pool, 1).await?;
        generic(&task_pool, &1_u64, 1).await?;
        not_sync(&task_pool, 1, std::cell::Cell::new(1)).await?;
        Wrapper(1_u8).handle(&task_pool, &2_u8).await
    });
    Books.grant_by_default(&pool, 1).await?;
    over_any_database::<Sqlite>(&pool, 1).await?;
    Ok(())
}
