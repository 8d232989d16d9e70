//! Stores replay values under the role and `search_path` that inserted their claims.
//!
//! A handler may have changed both with `SET LOCAL`. PostgreSQL resolves names and checks privileges before a statement
//! runs, and a failed attempt would abort the transaction, so every delivery has to look at them first. To keep that from
//! costing a round trip, the write travels with the commit. That request cannot have parameters, so the values go ahead
//! in transaction-local settings. That keeps them out of SQL text, but a statement log can show them as parameters.
//!
//! A batch with large values does this for one piece of them at a time, and only the last write travels with the commit.

use sqlx::{PgConnection, Row as _};

use super::bind::{bind_keys, column};
use crate::store::interface::Scope;
use crate::store::rows::NewValue;

/// Selects whether the handler has changed its role or `search_path`. If so, it saves both and switches back.
const STAGE: &str = "
    SELECT
        CASE WHEN current_setting('role') <> $5 OR current_setting('search_path') <> $6 THEN concat(
            set_config('idempotent.role', current_setting('role'), true),
            set_config('idempotent.search_path', current_setting('search_path'), true),
            set_config('role', $5, true),
            set_config('search_path', $6, true)
        ) END IS NOT NULL,
        set_config('idempotent.consumers', array_to_json($1)::text, true) IS NULL,
        set_config('idempotent.senders', array_to_json($2)::text, true) IS NULL,
        set_config('idempotent.keys', array_to_json($3)::text, true) IS NULL,
        set_config('idempotent.values', array_to_json($4)::text, true) IS NULL";

/// The claims exist, so the upsert only updates. Unlike a join, it always uses the primary key, and on Citus it reaches
/// only the claims' shards. It is planned for every delivery, and of the forms for many rows this one is planned fastest.
const STORE: &str = "
    INSERT INTO processed_messages (consumer, sender, key, value, token, expires_at)
    SELECT json_array_elements_text(current_setting('idempotent.consumers')::json),
        json_array_elements_text(current_setting('idempotent.senders')::json),
        json_array_elements_text(current_setting('idempotent.keys')::json),
        json_array_elements_text(current_setting('idempotent.values')::json),
        0, now()
    ON CONFLICT (consumer, sender, key) DO UPDATE SET value = excluded.value";

/// Gives deferred triggers, and the caller of a joined handler, the handler's settings back.
const RESTORE: &str = "
    SELECT set_config('role', current_setting('idempotent.role'), true),
        set_config('search_path', current_setting('idempotent.search_path'), true)";

/// Sends the values and switches to `scope`. Returns the SQL that stores them and switches back.
pub(super) async fn stage(
    connection: &mut PgConnection,
    values: &[NewValue<'_>],
    scope: Option<&Scope>,
) -> sqlx::Result<String> {
    let query = bind_keys(sqlx::query(STAGE), &column(values, |value| value.primary_key))
        .bind(column(values, |value| value.json))
        .bind(scope.map(|scope| &scope.role))
        .bind(scope.map(|scope| &scope.search_path));
    let has_switched = query.fetch_one(connection).await?.try_get(0)?;
    Ok(if has_switched { format!("{STORE}; {RESTORE}") } else { STORE.to_owned() })
}
