//! Every argument, used or not, is dropped by the time the handler returns.

use std::sync::Arc;

use idempotent_runtime::idempotent;
use sqlx::SqliteTransaction;

struct Pair {
    left: Arc<()>,
    _right: Arc<()>,
}

#[idempotent(key = "{id}")]
async fn take_arguments(
    tx: &mut SqliteTransaction<'_>,
    id: u8,
    used: Arc<()>,
    _: Arc<()>,
    _unused: Arc<()>,
    Pair { left, .. }: Pair,
    mut last: Arc<()>,
) -> sqlx::Result<()> {
    sqlx::query("SELECT 1").execute(&mut **tx).await?;
    drop(left);
    last = Arc::clone(&last);
    let _ = (&used, &last);
    Ok(())
}

#[tokio::test]
async fn arguments_are_dropped_on_return() -> sqlx::Result<()> {
    let pool = super::migrated_pool().await;
    let count = Arc::new(());
    let one = || Arc::clone(&count);
    for processed in [true, false] {
        let outcome = take_arguments(&pool, 1, one(), one(), one(), Pair { left: one(), _right: one() }, one()).await?;
        assert_eq!((outcome.is_processed(), Arc::strong_count(&count)), (processed, 1));
    }
    Ok(())
}
