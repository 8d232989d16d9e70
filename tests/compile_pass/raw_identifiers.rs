//! Keywords as the names of functions, parameters and fields.

use idempotent_runtime::idempotent;
use sqlx::{SqlitePool, SqliteTransaction};

struct Event {
    r#type: String,
    r#gen: u8,
    r#await: (u8, u8),
}

impl Event {
    fn r#move(&self) -> &str {
        &self.r#type
    }
}

#[idempotent(key = "{event.r#type}:{event.type}:{event.gen}:{event.await.1}:{event.move()}:{r#fn}:{fn}")]
async fn r#match(r#in: &mut SqliteTransaction<'_>, event: &Event, r#fn: u8) -> sqlx::Result<u8> {
    sqlx::query("SELECT 1").execute(&mut **r#in).await?;
    Ok(event.r#gen + r#fn + event.r#await.0)
}

async fn callers(pool: &SqlitePool, event: &Event) -> sqlx::Result<()> {
    r#match(pool, event, 1).await?;
    Ok(())
}

#[tokio::test]
async fn default_consumer_has_no_raw_prefix() {
    // On Windows, the GNU linker drops the catalog's entry for a handler that is never called.
    let event = Event { r#type: "paid".to_owned(), r#gen: 1, r#await: (2, 3) };
    callers(&super::migrated_pool().await, &event).await.unwrap();
    let catalog = idempotent_runtime::catalog().to_string();
    assert!(catalog.contains("| tests.match |"), "{catalog}");
}
