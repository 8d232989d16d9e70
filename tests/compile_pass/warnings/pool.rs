//! Bodies that use a pool.

use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use idempotent_runtime::idempotent;
use sqlx::{Executor, QueryBuilder, SqlitePool, SqliteTransaction, query};

static POOL: LazyLock<SqlitePool> = LazyLock::new(|| unimplemented!());
static LATER: OnceLock<SqlitePool> = OnceLock::new();

struct Service {
    pool: SqlitePool,
    shared: Arc<SqlitePool>,
    replicas: Vec<SqlitePool>,
    spare: Option<SqlitePool>,
}

fn insert() -> sqlx::query::Query<'static, sqlx::Sqlite, sqlx::sqlite::SqliteArguments> {
    query("")
}

/// Defines a handler that must warn for each body. The names of the parameters come first.
macro_rules! handlers {
    (|$this:ident, $tx:ident, $pool:ident| $($name:ident { $($body:tt)* })*) => {$(
        #[expect(deprecated)]
        #[allow(unused_variables)]
        #[idempotent(key = "{id}")]
        async fn $name(&$this, $tx: &mut SqliteTransaction<'_>, $pool: &SqlitePool, id: u8) -> sqlx::Result<()> {
            // An unused transaction would fulfil the expectation.
            let _ = &$tx;
            $($body)*;
            Ok(())
        }
    )*};
}

impl Service {
    fn pool(&self) -> &SqlitePool {
        &self.pool
    }

    handlers! {
        |self, tx, pool|

        field { sqlx::query("").bind(1).execute(&self.pool).await? }
        parameter { query("").fetch_one(pool).await? }
        all_rows { sqlx::query_as::<_, (u8,)>("").fetch_all(&*self.shared).await? }
        optional_row { sqlx::query_scalar::<_, u8>("").fetch_optional(self.shared.as_ref()).await? }
        stream { drop(sqlx::raw_sql("").fetch(self.pool())) }
        temporary { sqlx::query("").execute(&self.pool.clone()).await? }
        in_static { insert().execute(&*POOL).await? }
        in_once_lock { sqlx::query("").execute(LATER.get().unwrap()).await? }
        indexed { sqlx::query("").execute(&self.replicas[0]).await? }
        alias { let db = self.pool.clone(); insert().execute(&db).await? }
        destructured { let Self { pool: db, .. } = self; insert().execute(db).await? }
        from_getter { let db = self.pool(); sqlx::query("").execute(db).await? }
        in_loop { for replica in self.replicas.iter() { sqlx::query("").execute(replica).await?; } }
        built { let mut builder = QueryBuilder::new(""); builder.build().execute(&self.pool).await? }
        matched { if let Some(db) = &self.spare { insert().execute(db).await?; } }
        not_awaited { tokio::time::timeout(Duration::MAX, sqlx::query("").execute(pool)).await.unwrap()? }
        in_closure { (|db| async move { sqlx::query("").execute(&db).await })(pool.clone()).await? }
        in_task { let db = pool.clone(); tokio::spawn(async move { query("").execute(&db).await }) }

        receiver { pool.execute("").await? }
        receiver_in_arc { self.shared.fetch_all(query("")).await? }
        function { Executor::execute(&self.pool, "").await? }
        begins { pool.begin().await?.commit().await? }
        begins_on_getter { self.pool().begin_with("BEGIN IMMEDIATE").await?.commit().await? }
        begins_on_static { POOL.try_begin().await? }
        begins_by_path { SqlitePool::begin(pool).await? }
        acquires { query("").execute(&mut *self.shared.acquire().await?).await? }
    }
}

#[expect(deprecated)]
#[idempotent(key = "{id}", join)]
async fn joined(_tx: &mut SqliteTransaction<'_>, pool: SqlitePool, id: u8) -> sqlx::Result<()> {
    query("").execute(&pool).await.map(drop)
}

#[expect(deprecated)]
#[tracing::instrument(skip_all)]
#[idempotent(key = "{id}", batch(name = "all_instrumented", over = "id"))]
async fn instrumented(_tx: &mut SqliteTransaction<'_>, pool: &SqlitePool, id: u8) -> sqlx::Result<()> {
    query("").execute(pool).await.map(drop)
}

/// A probe does not make the future any less `Send`.
fn spawn(service: Arc<Service>, pool: SqlitePool) {
    tokio::spawn(async move {
        service.field(&pool, &pool, 1).await?;
        service.temporary(&pool, &pool, 1).await?;
        service.begins_on_getter(&pool, &pool, 1).await?;
        service.acquires(&pool, &pool, 1).await
    });
}
