//! Lets the starts that have something to record take turns, so that the second of two is checked against the first.
//!
//! The lock is the batch lock of the empty consumer, which no handler can have. On SQLite, it is the write lock.

use std::time::Duration;

use sqlx::{Connection as _, Transaction};

use crate::database::Database;
use crate::store::guard::ConnectionGuard;
use crate::store::request::execute;

/// How long a start waits for another, which may be frozen. It then goes on without the lock.
const LOCK_WAIT: Duration = Duration::from_secs(3);

/// Begins a transaction in `schema` that has the lock, unless that stays busy or the server refuses it.
pub(super) async fn begin_in_turn<'c, DB: Database>(
    guard: &'c mut ConnectionGuard<DB>,
    schema: Option<&str>,
) -> sqlx::Result<Transaction<'c, DB>> {
    let (connection, cleanup) = guard.split();
    if DB::UNLOCK.is_some() {
        cleanup.unlock = DB::UNLOCK;
        DB::lock(connection, "", LOCK_WAIT).await?;
    }
    // A test's pool may keep its connection in a transaction. That would keep the lock, and its isolation level is fixed.
    let is_outermost = !connection.is_in_transaction();
    let mut transaction = connection.begin().await?;
    if is_outermost && let Some(sql) = DB::PREPARE_RECORDING {
        execute::<DB>(&mut transaction, sql).await?;
    }
    if let Some(schema) = schema {
        DB::use_schema(&mut transaction, schema).await?;
    }
    if is_outermost && DB::UNLOCK.is_none() {
        // On PostgreSQL, a wait that fails aborts the transaction around it.
        let mut nested = transaction.begin().await?;
        let has_lock = DB::lock(&mut nested, "", LOCK_WAIT).await?;
        if has_lock { nested.commit().await? } else { nested.rollback().await? }
    }
    Ok(transaction)
}
