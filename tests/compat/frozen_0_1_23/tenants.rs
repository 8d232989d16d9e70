//! Purging a tenant's schema.

use idempotent_runtime::{Error, Outcome, idempotent, migrate_in, purge_in};
use sqlx::{Executor, PgPool, PgTransaction};

#[idempotent(consumer = "tenants.invoice", key = "{order}", join)]
async fn invoice(tx: &mut PgTransaction<'_>, order: u64) -> sqlx::Result<()> {
    Ok(())
}

async fn on_order(pool: &PgPool, schema: &str, order: u64) -> sqlx::Result<Outcome<()>> {
    let mut tx = pool.begin().await?;
    sqlx::query("SELECT set_config('search_path', quote_ident($1), true)").bind(schema).execute(&mut *tx).await?;
    let outcome = invoice(&mut tx, order).await?;
    tx.commit().await?;
    Ok(outcome)
}

pub(crate) async fn run(pool: &PgPool) -> sqlx::Result<()> {
    for schema in ["Tenant A", "tenant_b"] {
        migrate_in(pool, schema).await?;
        on_order(pool, schema, 1).await?;
    }
    pool.execute(r#"UPDATE "Tenant A".processed_messages SET expires_at = '2020-01-01'"#).await?;
    pool.execute("UPDATE tenant_b.processed_messages SET expires_at = '2020-01-01'").await?;

    let spawned = pool.clone();
    let deleted: u64 = tokio::spawn(async move { purge_in(&spawned, "Tenant A").await }).await.unwrap()?;
    assert_eq!(deleted, 1);
    assert_eq!(on_order(pool, "Tenant A", 1).await?, Outcome::Processed(()));
    assert_eq!(on_order(pool, "tenant_b", 1).await?, Outcome::Duplicate);

    let error = purge_in(pool, "missing").await.unwrap_err();
    assert!(matches!(Error::find(&error), Some(Error::NotMigrated { .. })), "{error}");
    assert!(matches!(purge_in(pool, "").await, Err(sqlx::Error::InvalidArgument(_))));
    Ok(())
}
