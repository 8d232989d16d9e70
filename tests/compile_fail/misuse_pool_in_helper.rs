//! The body passes a pool to a helper, whose writes would stay when the handler fails.

use idempotent_runtime::idempotent;
use sqlx::{SqlitePool, SqliteTransaction};

struct State {
    pool: SqlitePool,
}

async fn save(pool: &SqlitePool, id: u8) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO orders VALUES (?)").bind(id).execute(pool).await.map(drop)
}

#[idempotent(key = "{id}")]
async fn handler(tx: &mut SqliteTransaction<'_>, state: &State, pool: SqlitePool, id: u8) -> sqlx::Result<()> {
    save(&pool, id).await?;
    save(&state.pool.clone(), id).await?;
    sqlx::query("DELETE FROM carts").execute(&mut **tx).await.map(drop)
}

fn main() {}
