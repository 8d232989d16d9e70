//! Types from other crates need a method call.

use idempotent_runtime::idempotent;
use http::HeaderValue;
use sqlx::SqliteTransaction;
use ulid::Ulid;
use url::Url;

#[idempotent(key = "{id}:{url}:{header}")]
async fn handler(_tx: &mut SqliteTransaction<'_>, id: Ulid, url: Url, header: HeaderValue) -> sqlx::Result<()> {
    Ok(())
}

fn main() {}
