//! Deletes the expired claims of one PostgreSQL schema.

use std::fmt::Display;

use futures_util::future::BoxFuture;
use sqlx::{PgPool, Postgres};

use super::purge::delete_expired;
use crate::error::Error;
use crate::migrate::check_schema_name;
use crate::store::guard::{ConnectionGuard, read};
use crate::store::schema::Schema as _;
use crate::store::schema::tables::{TableState, Tables, not_migrated};

/// Deletes the expired claims in a PostgreSQL schema, regardless of `search_path`, and returns their number.
///
/// `schema` is the schema's exact name, as for [`migrate_in`](crate::migrate_in()): it is case-sensitive, and needs no
/// quoting. Each of the purge's transactions has only that schema in its path, and no setting stays on the session. So
/// you can pass the service's own pool, even behind a pooler in transaction mode. In all other respects, this function
/// behaves like [`purge`](crate::purge()).
///
/// ```
/// # async fn example(pool: sqlx::PgPool) -> sqlx::Result<()> {
/// let deleted = idempotent_runtime::purge_in(&pool, "tenant_a").await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// Returns [`Error::NotMigrated`], and deletes nothing, if the schema is missing, has no current `processed_messages` of
/// this library, or the account lacks `USAGE` on it. Returns [`sqlx::Error::InvalidArgument`] for a name that
/// `migrate_in` refuses. Otherwise it fails as `purge` does.
///
/// # Cancel safety
///
/// Each batch commits on its own. If the future is dropped, the next call deletes the rest.
pub async fn purge_in(pool: &PgPool, schema: &str) -> sqlx::Result<u64> {
    check_schema_name(schema)?;
    match inspect(pool, schema.to_owned()).await?.claims.state {
        TableState::Current => {}
        TableState::Missing => return Err(not_migrated_in(schema, "`processed_messages` was not found there")),
        TableState::Format1 => return Err(not_migrated_in(schema, "its `processed_messages` has an older format")),
        TableState::Foreign { reason } => {
            let cause = format!("its `processed_messages` does not belong to idempotent-runtime ({reason})");
            return Err(not_migrated_in(schema, cause));
        }
    }

    let guard = ConnectionGuard::acquire(pool).await?;
    delete_expired(pool, guard, Some(schema)).await.map_err(|error| match Error::find(&error) {
        Some(Error::NotMigrated { source }) => not_migrated_in(schema, source),
        _ => error,
    })
}

/// Boxed, so that its nested futures do not count towards the caller's recursion limit.
fn inspect(pool: &PgPool, schema: String) -> BoxFuture<'_, sqlx::Result<Tables>> {
    Box::pin(read(pool, async move |connection| {
        Postgres::use_schema(connection, &schema).await?;
        Tables::inspect::<Postgres>(connection).await
    }))
}

/// The usual text of `NotMigrated` advises `migrate`, which would work in another schema.
fn not_migrated_in(schema: &str, cause: impl Display) -> sqlx::Error {
    not_migrated(format!(
        "cannot purge schema {schema:?}: {cause}. Check the schema's name, and that this account has `USAGE` on it. \
         Read `idempotent_runtime::guide::tenants` before you call `migrate_in`, because new tables start empty"
    ))
}
