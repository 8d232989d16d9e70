//! Begins and ends a delivery inside the caller's transaction.
//!
//! A savepoint takes the place of both the transaction and its sentinel. It is plain SQL, because sqlx rolls back the
//! outer transaction if a nested `begin()` is cancelled.

use std::time::Duration;

use sqlx::{AssertSqlSafe, SqlSafeStr as _};
use tokio::time::Instant;

use super::commit::{claim_was_committed, map_aborted, store_values};
use super::delivery::{Delivery, Verdict};
use super::errors::map_claim_error;
use super::waiting::back_off;
use super::{claims, duplicates};
use crate::error::Error;
use crate::store::interface::{Failure, Store, Values};
use crate::store::timeout::{DEFAULT_WAIT, MAX_LOCK_WAIT, with_timeout};

/// Claims the messages under a savepoint, and returns whether any is new. Only then does the savepoint stay open.
pub(crate) async fn claim_in_savepoint<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
) -> sqlx::Result<bool> {
    delivery.validate()?;
    if delivery.claims.iter().any(|claim| claim.isolation.is_some()) {
        let problem = "`isolation` cannot be combined with `join`: set the level when you begin the transaction";
        return Err(sqlx::Error::InvalidArgument(problem.to_owned()));
    }
    let wait = delivery.wait().unwrap_or(DEFAULT_WAIT);
    let start = Instant::now();
    loop {
        if !with_timeout(DB::create_savepoint(connection, &name(delivery))).await? {
            return Err(Error::NoTransaction { consumer: delivery.consumer() }.into());
        }
        let lock_wait = wait.saturating_sub(start.elapsed()).min(MAX_LOCK_WAIT);
        let result = try_claim::<DB>(connection, delivery, lock_wait).await;
        if result.is_ok() && delivery.has_new_messages() {
            return Ok(true);
        }

        if let Err(error) = roll_back::<DB>(connection, delivery).await {
            return Err(transaction_lost(delivery, &result.err().unwrap_or(error)));
        }
        match result {
            Ok(()) => {
                let synced = with_timeout(DB::sync_on_commit(connection)).await;
                return synced.map(|()| false).map_err(|error| transaction_lost(delivery, &error));
            }
            Err(error) if DB::classify(&error) == Failure::Busy && start.elapsed() < wait => {
                back_off(start.elapsed()).await;
            }
            Err(error) => return Err(map_claim_error::<DB>(error, delivery.consumer())),
        }
    }
}

async fn try_claim<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
    lock_wait: Duration,
) -> sqlx::Result<()> {
    let inserted = claims::insert::<DB>(connection, delivery, lock_wait).await?;
    claims::decide_outcomes::<DB>(connection, delivery, inserted, lock_wait).await?;
    duplicates::load_originals_in::<DB>(connection, delivery).await
}

/// Releases the savepoint or rolls back to it, after the handler has returned.
pub(crate) async fn finish_savepoint<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'_>,
    verdict: Verdict,
) -> sqlx::Result<()> {
    delivery.record_handler_time();
    let consumer = delivery.consumer();
    let result = match verdict {
        Verdict::Commit => match release::<DB>(connection, delivery).await {
            Ok(()) => return Ok(()),
            Err(error) => Err(map_aborted::<DB>(error, consumer)),
        },
        Verdict::RollBack => Ok(()),
    };

    match roll_back::<DB>(connection, delivery).await {
        Ok(()) => result,
        Err(error) if DB::classify(&error) == DB::SENTINEL_MISSING => {
            match with_timeout(claim_was_committed::<DB>(connection, delivery, verdict)).await {
                Ok(claim_kept) => Err(Error::TransactionLost { consumer, claim_kept }.into()),
                Err(source) => Err(Error::CommitUnknown { consumer, source }.into()),
            }
        }
        Err(error) => Err(transaction_lost(delivery, &error)),
    }
}

async fn release<DB: Store>(connection: &mut DB::Connection, delivery: &Delivery<'_>) -> sqlx::Result<()> {
    let release = format!("RELEASE SAVEPOINT {}", name(delivery));
    match store_values::<DB>(connection, delivery).await? {
        Values::Pending { sql } => execute::<DB>(connection, &format!("{sql}; {release}")).await,
        Values::Stored => execute::<DB>(connection, &release).await,
    }
}

async fn roll_back<DB: Store>(connection: &mut DB::Connection, delivery: &Delivery<'_>) -> sqlx::Result<()> {
    let sql = format!("ROLLBACK TO SAVEPOINT {0}; RELEASE SAVEPOINT {0}", name(delivery));
    match execute::<DB>(connection, &sql).await {
        // If the handler cancelled a statement that then failed, sqlx reports that error here and sends nothing.
        Err(error @ sqlx::Error::Database(_)) if DB::classify(&error) != DB::SENTINEL_MISSING => {
            execute::<DB>(connection, &sql).await
        }
        result => result,
    }
}

async fn execute<DB: Store>(connection: &mut DB::Connection, statements: &str) -> sqlx::Result<()> {
    let sql = AssertSqlSafe(format!("{statements}; {}", DB::REPLY_MARKER));
    with_timeout(DB::execute_checked(connection, sql.into_sql_str())).await
}

/// Returns the savepoint's name. It is unique, so that nested deliveries never replace or end each other's savepoints.
fn name(delivery: &Delivery<'_>) -> String {
    format!("idempotent_join_{}", delivery.token)
}

/// Returns the error that tells the caller to give up its transaction, and logs the cause.
fn transaction_lost(delivery: &Delivery<'_>, cause: &sqlx::Error) -> sqlx::Error {
    let consumer = delivery.consumer();
    tracing::warn!(consumer, error = cause.to_string(), "the caller's transaction was lost");
    Error::TransactionLost { consumer, claim_kept: false }.into()
}
