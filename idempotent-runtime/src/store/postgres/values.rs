//! Stores replay values under the role and `search_path` that inserted their claims.
//!
//! A handler may have changed both with `SET LOCAL`. PostgreSQL resolves names and checks privileges before a statement
//! runs, and a failed attempt would abort the transaction, so every delivery has to switch back first. To keep that from
//! costing a round trip, the write travels with the commit. That request cannot have parameters, so the values go ahead
//! in a transaction-local setting, which also keeps them out of SQL text and statement logs.

use sqlx::PgConnection;

use super::bind::{bind_keys, column};
use crate::store::interface::Scope;
use crate::store::rows::NewValue;

const STAGE: &str = "
    SELECT set_config('idempotent.values', json_agg(staged)::text, true) IS NULL,
        set_config('idempotent.role', current_setting('role'), true),
        set_config('idempotent.search_path', current_setting('search_path'), true),
        set_config('role', coalesce($6, current_setting('role')), true),
        set_config('search_path', coalesce($7, current_setting('search_path')), true)
    FROM unnest($1::text[], $2::text[], $3::text[], $4::bigint[], $5::text[]) AS staged (consumer, sender, key, token, value)";

/// The claims exist, so the upsert only updates. Unlike a join, it always uses the primary key, and on Citus it reaches
/// only the claims' shards. Deferred triggers, and the caller of a joined handler, then get the handler's settings back.
const STORE: &str = "
    INSERT INTO processed_messages AS claim (consumer, sender, key, token, value, expires_at)
    SELECT *, now() FROM json_to_recordset(current_setting('idempotent.values')::json)
        AS staged (consumer text, sender text, key text, token bigint, value text)
    ON CONFLICT (consumer, sender, key) DO UPDATE SET value = excluded.value WHERE claim.token = excluded.token;
    SELECT set_config('role', current_setting('idempotent.role'), true),
        set_config('search_path', current_setting('idempotent.search_path'), true)";

/// Sends the values and switches to `scope`. Returns the SQL that stores them and switches back.
pub(super) async fn stage(
    connection: &mut PgConnection,
    values: &[NewValue<'_>],
    scope: Option<&Scope>,
) -> sqlx::Result<&'static str> {
    let query = bind_keys(sqlx::query(STAGE), &column(values, |value| value.primary_key))
        .bind(column(values, |value| value.token))
        .bind(column(values, |value| value.json))
        .bind(scope.map(|scope| &scope.role))
        .bind(scope.map(|scope| &scope.search_path));
    query.execute(connection).await?;
    Ok(STORE)
}
