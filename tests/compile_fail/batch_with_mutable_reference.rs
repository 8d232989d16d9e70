//! A rollback cannot undo changes through `&mut`. The caller gets no follow-up error.

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Ledger;

impl Ledger {
    #[idempotent(key = "{id}", batch(name = "grant_all", over = "id"))]
    async fn grant(&mut self, _tx: &mut SqliteTransaction<'_>, id: u64, total: &mut i64) -> sqlx::Result<()> {
        Ok(())
    }
}

async fn caller(pool: &sqlx::SqlitePool) -> sqlx::Result<usize> {
    Ok(Ledger.grant_all(pool, &[1], &mut 0).await?.len())
}

fn main() {}
