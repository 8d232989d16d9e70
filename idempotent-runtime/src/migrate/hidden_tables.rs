//! Notices that new tables would hide those of another PostgreSQL schema, whose messages would then run again.

use crate::database::Database;
use crate::store::guard::{ConnectionGuard, read_on};
use crate::store::request::fetch_text;
use crate::store::schema::tables::{SchemaMismatch, TableState, Tables, not_migrated};

/// How many schemas a message names. Every new tenant gets that message.
const MAX_NAMED_SCHEMAS: usize = 10;

/// Looks in the other schemas for a table that is missing here.
///
/// It may be another service's, so the result is only a warning, unless the path changes with the login. Beside thousands
/// of schemas the query is slow, so it runs before the migration takes its lock.
pub(super) async fn check_other_schemas<DB: Database>(
    guard: &mut ConnectionGuard<DB>,
    tables: &Tables,
) -> sqlx::Result<Option<String>> {
    let Some(sql) = DB::DESCRIBE_OTHER_SCHEMAS.filter(|_| tables.any(&TableState::Missing)) else { return Ok(None) };
    let rows = match fetch(guard, sql).await {
        Ok(rows) => rows,
        Err(error) if guard.is_dead(&error).await => return Err(error),
        Err(error) => {
            tracing::warn!(
                %error,
                "cannot look for tables in other schemas, so new ones may hide this service's claims. Unless the \
                 service is new, check that `search_path` reaches its old tables"
            );
            return Ok(None);
        }
    };
    let Some(HiddenTables { new_schema, schemas }) = HiddenTables::find(&rows, tables) else { return Ok(None) };
    if let Some(sql) = DB::PATH_FOLLOWS_LOGIN
        && !fetch(guard, sql).await?.is_empty()
    {
        // Since `tables` was read, another instance may have created them, and then those of the other schema.
        let latest = read_on::<DB, _>(guard.connection(), async |connection| Tables::inspect::<DB>(connection).await);
        if !latest.await?.any(&TableState::Missing) {
            return Ok(None);
        }
        // The list of schemas comes last, because a log may cut off a long line.
        return Err(not_migrated(format!(
            "no tables were created in schema {new_schema:?}, because another schema already has this library's, and \
             `search_path` contains `$user`, which changes with the login. If those tables are this service's, new ones \
             would make its old messages run again: restore a path that reaches them, and give this login `USAGE` on \
             their schema, as \"Keep the tables in the search path\" in `idempotent_runtime::guide::deploying` \
             describes. Only for a new service or tenant, call `idempotent_runtime::migrate_in(&pool, {new_schema:?})` \
             instead. The existing tables are in {schemas}"
        )));
    }
    Ok(Some(format!(
        "creating empty tables in schema {new_schema:?}, although another schema already has this library's. If those \
         are this service's, its old messages will run again: stop it, and follow \"New tables hide the old ones\" in \
         `idempotent_runtime::guide::runbook`. A new service or tenant needs no repair. The existing \
         tables are in {schemas}"
    )))
}

struct HiddenTables {
    /// The schema in which the missing tables would be created.
    new_schema: String,
    /// The schemas that have them, as text for a message.
    schemas: String,
}

impl HiddenTables {
    /// Reads the rows of `DESCRIBE_OTHER_SCHEMAS`.
    fn find(rows: &[Vec<String>], tables: &Tables) -> Option<Self> {
        let by_schema = rows.chunk_by(|a, b| SchemaMismatch::from_row(a) == SchemaMismatch::from_row(b));
        let hidden = by_schema.filter(|rows| tables.would_hide(rows));
        let hidden: Vec<_> = hidden.filter_map(|rows| SchemaMismatch::from_row(rows.first()?)).collect();
        let current_schema = &hidden.first()?.current_schema;
        let new_schema = tables.schema_mismatch().map_or(current_schema, |mismatch| &mismatch.table_schema);
        let named: Vec<_> = hidden.iter().take(MAX_NAMED_SCHEMAS).map(|other| &other.table_schema).collect();
        let rest = if hidden.len() > named.len() { &format!(" and {} more", hidden.len() - named.len()) } else { "" };
        Some(Self { new_schema: new_schema.clone(), schemas: format!("{named:?}{rest}") })
    }
}

async fn fetch<DB: Database>(guard: &mut ConnectionGuard<DB>, sql: &str) -> sqlx::Result<Vec<Vec<String>>> {
    let sql = sql.to_owned();
    read_on::<DB, _>(guard.connection(), async move |connection| fetch_text::<DB>(connection, &sql).await).await
}
