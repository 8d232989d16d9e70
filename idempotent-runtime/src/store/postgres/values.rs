//! Stores replay values under the role and `search_path` that inserted their claims.
//!
//! A handler may have changed both with `SET LOCAL`. PostgreSQL resolves names and checks privileges before a statement
//! runs, so switching back takes a statement of its own. To keep that from costing a round trip, the updates travel with
//! the commit. That request cannot have parameters, so the values go ahead in transaction-local settings, which keeps
//! them out of SQL text and statement logs.

use sqlx::PgConnection;

use crate::store::interface::Scope;
use crate::store::rows::NewValue;

const STAGE: &str = "
    SELECT set_config('idempotent.role', current_setting('role'), true),
        set_config('idempotent.search_path', current_setting('search_path'), true),
        set_config('role', coalesce($1, current_setting('role')), true),
        set_config('search_path', coalesce($2, current_setting('search_path')), true),
        count(set_config('idempotent.value_' || slot, value, true))
    FROM unnest($3::text[]) WITH ORDINALITY AS staged (value, slot)";

/// Deferred triggers, and the caller of a joined handler, run under the handler's settings again.
const RESTORE: &str = "
    SELECT set_config('role', current_setting('idempotent.role'), true),
        set_config('search_path', current_setting('idempotent.search_path'), true)";

/// Sends the values and switches to `scope`. Returns the SQL that stores them and switches back.
pub(super) async fn stage(
    connection: &mut PgConnection,
    values: &[NewValue<'_>],
    scope: Option<&Scope>,
) -> sqlx::Result<String> {
    let query = sqlx::query(STAGE)
        .bind(scope.map(|scope| &scope.role))
        .bind(scope.map(|scope| &scope.search_path))
        .bind(values.iter().map(|value| value.json).collect::<Vec<_>>());
    query.execute(connection).await?;

    let mut statements = Vec::new();
    for (slot, NewValue { primary_key, token, .. }) in (1..).zip(values) {
        let [consumer, sender, key] = [primary_key.consumer, primary_key.sender, primary_key.name].map(literal);
        statements.push(format!(
            "UPDATE processed_messages SET value = current_setting('idempotent.value_{slot}')
            WHERE consumer = {consumer} AND sender = {sender} AND key = {key} AND token = {token}"
        ));
    }
    statements.push(RESTORE.to_owned());
    Ok(statements.join(";\n"))
}

/// Quotes ASCII text. The `E` form does not depend on `standard_conforming_strings`.
fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
