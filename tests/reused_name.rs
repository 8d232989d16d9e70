//! A handler has a name that its program states as removed. Every `migrate` then fails, so this is a program of its own.

use std::assert_matches;

use idempotent_runtime::{Error, idempotent, migrate};
use sqlx::{SqlitePool, SqliteTransaction};

idempotent_runtime::removed!("tests.send_fax");

#[idempotent(key = "{id}")]
#[expect(dead_code, reason = "`migrate` finds it in the catalog")]
async fn send_fax(_tx: &mut SqliteTransaction<'_>, id: &str) -> sqlx::Result<()> {
    Ok(())
}

#[tokio::test]
async fn a_handler_with_a_removed_name_is_refused() {
    let database = servers::Database::sqlite().await;
    let pool = SqlitePool::connect(database.url()).await.unwrap();
    let error = migrate(&pool).await.unwrap_err();
    assert_matches!(Error::find(&error), Some(Error::NotMigrated { .. }), "{error}");
    assert!(error.to_string().contains(r#"removed!("tests.send_fax")"#), "{error}");
}
