//! One `allow` can name several rules, and it covers the batch function too.

use idempotent_runtime::{Outcome, idempotent};
use sqlx::{SqlitePool, SqliteTransaction, query};

use crate::compile_pass::migrated_pool;

#[idempotent(
    key = "{id.unwrap_or_default()}",
    sender = "shop",
    sequence(entity = "{id.unwrap_or_default()}", number = "number", ties = "skip"),
    fingerprint = "{id.unwrap_or_default()}",
    allow(default_in_key, fingerprint_of_the_key, key_without_version, parameter_without_braces,)
)]
async fn templates(_tx: &mut SqliteTransaction<'_>, id: Option<u8>, number: u8, shop: u8) -> sqlx::Result<u8> {
    Ok(shop)
}

#[idempotent(key = "{id}", allow(connection_from_pool, missing_commit))]
async fn dry_run_on_a_pool(_tx: &mut SqliteTransaction<'_>, pool: &SqlitePool, id: u8) -> sqlx::Result<()> {
    let mut dry_run = pool.begin().await?;
    query("").execute(&mut *dry_run).await.map(drop)
}

#[idempotent(key = "{id}", batch(name = "all_with_static", over = "id"), allow(query_on_pool))]
async fn with_static(_tx: &mut SqliteTransaction<'_>, pool: &SqlitePool, id: u8) -> sqlx::Result<()> {
    static SQL: &str = "";
    query(SQL).execute(pool).await.map(drop)
}

/// A rule need not match, because `#[cfg]` or a macro's input may decide that.
macro_rules! allowing {
    ($rule:meta) => {
        #[idempotent(key = "{id}", allow($rule))]
        async fn correct(_tx: &mut SqliteTransaction<'_>, id: u8) -> sqlx::Result<()> {
            Ok(())
        }
    };
}
allowing!(query_on_pool);

#[tokio::test]
async fn allowed_templates_are_stored_as_they_are_written() -> sqlx::Result<()> {
    let pool = migrated_pool().await;
    assert_eq!(templates(&pool, None, 1, 7).await?, Outcome::Processed(7));
    let claims = sqlx::query_as::<_, (String, String)>("SELECT sender, key FROM processed_messages");
    assert_eq!(claims.fetch_all(&pool).await?, [("shop".to_owned(), "0".to_owned())]);
    Ok(())
}
