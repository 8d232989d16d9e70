//! Warns about handlers that seem to have been renamed, which makes their old messages run again.

use std::collections::BTreeSet;
use std::time::Duration;

use sqlx::Pool;
use tokio::time::timeout;

use crate::catalog::registrations;
use crate::database::Database;
use crate::store::guard::read;
use crate::store::request::fetch_text;

/// A locked table must not hold up the start.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Warns if a handler with a default name has no rows, while its package has rows under a name that no handler uses.
pub(super) async fn warn_about_renames<DB: Database>(pool: &Pool<DB>, schema: Option<&str>) {
    let handlers = registrations();
    if handlers.iter().all(|registration| registration.default_prefix().is_none()) {
        return;
    }
    let mut stored = BTreeSet::new();
    let mut is_complete = true;
    for sql in [DB::SAMPLE_CLAIM_CONSUMERS, DB::POSITION_CONSUMERS] {
        match timeout(PROBE_TIMEOUT, consumers(pool, schema.map(str::to_owned), sql.to_owned())).await {
            Ok(Ok(names)) => stored.extend(names),
            failure => {
                tracing::debug!(?failure, "cannot look for renamed handlers");
                is_complete = false;
                break;
            }
        }
    }

    let is_unused = |name: &&String| handlers.iter().all(|registration| registration.handler.consumer != *name);
    let unused: Vec<_> = stored.iter().filter(is_unused).collect();
    // A handler without a key has only positions.
    for registration in handlers.iter().filter(|registration| is_complete || !registration.handler.key.is_empty()) {
        let consumer = registration.handler.consumer;
        let Some(prefix) = registration.default_prefix().filter(|_| !stored.contains(consumer)) else { continue };
        for old in unused.iter().filter(|name| name.starts_with(prefix)) {
            tracing::warn!(
                "a sample of the tables has no rows of the handler {consumer:?}, but rows of {old:?}, which no handler in \
                 this program uses. If that name belongs to another binary of the package, or to a `Claim` in your \
                 code, do not use it: its claims would skip this handler's messages. If it was this handler's name, \
                 redelivered messages will run again. Only if the handler has still processed nothing and called no \
                 other service under the new name, add `consumer = {old:?}` to its attribute. Otherwise follow the \
                 runbook in `idempotent_runtime::guide::operating`"
            );
        }
    }
}

async fn consumers<DB: Database>(pool: &Pool<DB>, schema: Option<String>, sql: String) -> sqlx::Result<Vec<String>> {
    read(pool, async move |connection| {
        if let Some(schema) = &schema {
            DB::use_schema(connection, schema).await?;
        }
        Ok(fetch_text::<DB>(connection, &sql).await?.concat())
    })
    .await
}
