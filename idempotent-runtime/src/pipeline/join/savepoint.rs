//! Begins and ends a delivery inside the caller's transaction.
//!
//! A savepoint takes the place of both the transaction and its sentinel. It is plain SQL, because sqlx rolls back the
//! outer transaction if a nested `begin()` is cancelled. Until the savepoint has ended, `on_drop` says what to roll back if
//! the delivery is dropped.
//!
//! A *level* is a nested transaction that sqlx counts, such as one from `begin()`. The savepoint is not one. But in the
//! application's transaction on MySQL and MariaDB, `on_drop` opens a level inside it, because `Drop` can roll back nothing else.

use std::sync::atomic::Ordering;

use sqlx::Connection as _;
use tokio::time::Instant;

use super::frame::{Frame, Witness};
use super::open_join::OpenJoin;
use crate::classify::transient::is_transient;
use crate::error::{Error, LossCause};
use crate::pipeline::claims;
use crate::pipeline::commit::{claim_was_committed, log_early_end, map_aborted, prepare_commit, reject_committed};
use crate::pipeline::delivery::{Delivery, Verdict};
use crate::pipeline::outlived::has_outlived;
use crate::store::disconnect::disconnect;
use crate::store::errors::{ErrorClass, contended, map_claim_error};
use crate::store::interface::{LockWait, Owner, Savepoint, Store};
use crate::store::on_drop::OnDrop;
use crate::store::pacing::back_off;
use crate::store::request::{execute_checked, expect_reply, fetch_last_value};
use crate::store::sqlx_internals::{drain, nested_levels};
use crate::store::timeout::{CLEANUP_TIMEOUT, DEFAULT_WAIT, MAX_LOCK_WAIT, REPLY_TIMEOUT, with_timeout};

/// A savepoint under which at least one message was claimed.
pub(crate) struct Joined {
    savepoint: Savepoint,
    join: OpenJoin,
    /// How many levels the caller had open. If fewer are left, sqlx has rolled back beyond the savepoint.
    callers_levels: usize,
}

/// Claims the messages under a savepoint. If none of them is new, it ends the savepoint and returns `None`.
pub(crate) async fn claim_in_savepoint<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
    on_drop: &mut OnDrop,
) -> sqlx::Result<Option<Joined>> {
    if delivery.claims.is_empty() {
        return Ok(None);
    }
    delivery.validate()?;
    if delivery.claims.iter().any(|claim| claim.isolation.is_some()) {
        let problem = "`isolation` cannot be combined with `join`: set the level when you begin the transaction";
        return Err(sqlx::Error::InvalidArgument(problem.to_owned()));
    }

    // Inside another handler, the outermost frame's owner counts instead of this one.
    let frame = Frame::new(connection, Owner::Application);
    let join = OpenJoin::new(&frame, delivery.consumer(), delivery.token);
    delivery.frame = Some(frame);
    let callers_levels = nested_levels::<DB>(connection);
    let result = claim_with_retries::<DB>(connection, delivery, &join, on_drop).await;
    let Ok(Some(savepoint)) = result else {
        on_drop.finish::<DB>(connection).await;
        join.close();
        return result.map(|_| None);
    };
    join.enter(|| delivery.new_messages().next().map(|index| witness(delivery, &savepoint, index)));
    Ok(Some(Joined { savepoint, join, callers_levels }))
}

async fn claim_with_retries<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
    join: &OpenJoin,
    on_drop: &mut OnDrop,
) -> sqlx::Result<Option<Savepoint>> {
    let wait = delivery.wait().unwrap_or(DEFAULT_WAIT);
    let start = Instant::now();
    loop {
        let created =
            with_timeout(DB::create_savepoint(connection, &join.savepoint_name(), join.owner(), on_drop)).await;
        // A failure can abort or end the caller's transaction, and there may be no savepoint to roll back to.
        let Some(savepoint) = created.map_err(|error| transaction_lost::<DB>(delivery, join, &error))? else {
            return Err(Error::NoTransaction { consumer: delivery.consumer() }.into());
        };
        let server = savepoint.server;
        join.enter(|| (delivery.claims.len() == 1).then(|| witness(delivery, &savepoint, 0)));
        let limit = wait.saturating_sub(start.elapsed()).min(MAX_LOCK_WAIT);
        let result = try_claim::<DB>(connection, delivery, LockWait { server, limit }).await;
        let ended = match result {
            Ok(()) if delivery.has_new_messages() => return Ok(Some(savepoint)),
            Ok(()) if delivery.has_advanced => release::<DB>(connection, delivery, &savepoint, join, on_drop).await,
            _ => roll_back::<DB>(connection, &savepoint, join, on_drop).await,
        };
        if let Err(error) = ended {
            // The library's own errors, such as a gap, do no harm to the transaction, so they cannot explain its loss.
            let cause = result.err().filter(|claim_error| Error::find(claim_error).is_none()).unwrap_or(error);
            return Err(transaction_lost::<DB>(delivery, join, &cause));
        }
        join.settle();

        match result {
            Ok(()) => {
                let synced = with_timeout(DB::sync_on_commit(connection, server)).await;
                return synced.map(|()| None).map_err(|error| transaction_lost::<DB>(delivery, join, &error));
            }
            Err(error) if DB::classify(&error) == ErrorClass::Busy && start.elapsed() < wait => {
                back_off(start.elapsed()).await;
            }
            Err(error) => return Err(map_claim_error::<DB>(error, delivery.consumer())),
        }
    }
}

async fn try_claim<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &mut Delivery<'_>,
    lock_wait: LockWait,
) -> sqlx::Result<()> {
    let inserted = claims::insert::<DB>(connection, delivery, lock_wait).await?;
    claims::decide::<DB>(connection, delivery, inserted, lock_wait).await
}

fn witness(delivery: &Delivery<'_>, savepoint: &Savepoint, index: usize) -> Witness {
    let token = delivery.claim_row(index).map_or(delivery.token, |row| row.token);
    Witness { claim: delivery.claims[index].clone(), token, find_hidden_work: savepoint.find_hidden_work.clone() }
}

/// Releases the savepoint or rolls back to it, after the handler has returned.
pub(crate) async fn finish_savepoint<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'_>,
    joined: Joined,
    on_drop: &mut OnDrop,
    verdict: Verdict,
) -> sqlx::Result<()> {
    let result = release_or_roll_back::<DB>(connection, delivery, &joined, on_drop, verdict).await;
    on_drop.finish::<DB>(connection).await;
    joined.join.close();
    result
}

/// Ends the savepoint. If that fails, it finds out what became of the transaction, and its error replaces the handler's.
///
/// For example, a lost deadlock on MariaDB rolls back the whole transaction, so both the release and the rollback find the
/// savepoint missing. The claim is not found either, so the error is a `TransactionLost`. Its cause is:
///
/// - `Contention`, if the handler returned `Err`;
/// - `Outlived`, if it returned `Ok` in the application's transaction, where its later statements have autocommitted;
/// - `Other`, if it returned `Ok` in a transaction that the library began, which has autocommit off.
async fn release_or_roll_back<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'_>,
    Joined { savepoint, join, callers_levels }: &Joined,
    on_drop: &mut OnDrop,
    verdict: Verdict,
) -> sqlx::Result<()> {
    let consumer = delivery.consumer();
    // `None` means that the handler failed, so no release was tried.
    let mut release_error = None;
    if verdict == Verdict::Commit {
        let had_level = on_drop.has_level();
        let Err(error) = release::<DB>(connection, delivery, savepoint, join, on_drop).await else {
            join.settle();
            return Ok(());
        };
        // `release` commits the level of `on_drop` first, which works only if the handler left the transaction intact. So a
        // conflict after that leaves nothing to inspect. Nor may this await again: with the level gone, a drop would no
        // longer keep the caller from committing what the server has rolled back.
        let has_committed_level = had_level && !on_drop.has_level();
        if has_committed_level && has_ended_transaction::<DB>(&error) {
            return Err(transaction_lost::<DB>(delivery, join, &error));
        }
        release_error = Some(map_aborted::<DB>(error, consumer));
    }

    // Discarding the connection can change this.
    let is_in_transaction = connection.is_in_transaction();
    let Err(error) = roll_back::<DB>(connection, savepoint, join, on_drop).await else {
        join.settle();
        return release_error.map_or(Ok(()), Err);
    };
    // `release` may have failed after its `RELEASE` had run, unless it reported a lost transaction.
    let may_have_released = release_error.as_ref().is_some_and(|error| Error::find(error).is_none());
    let expects_savepoint = !may_have_released && nested_levels::<DB>(connection) >= *callers_levels;
    let is_outlived =
        has_outlived::<DB>(delivery, is_in_transaction, expects_savepoint, &error, release_error.as_ref());
    if !is_outlived && !DB::is_sentinel_missing(&error) {
        return Err(transaction_lost::<DB>(delivery, join, &error));
    }

    // The transaction ended under the handler. Only the claim can show whether by a commit or by a rollback.
    log_early_end(connection, consumer);
    let was_committed = with_timeout(claim_was_committed::<DB>(connection, delivery, verdict)).await;
    // On PostgreSQL, the missing savepoint has aborted the transaction, which fails that query. Any other error may be a
    // late reply, and then so was the one about the savepoint.
    if let Err(error) = &was_committed
        && (DB::classify(error) != ErrorClass::TransactionAborted || DB::is_sentinel_missing(error))
    {
        discard_connection::<DB>(connection, join, error).await;
    }
    join.outermost.is_outlived.fetch_or(is_outlived, Ordering::Relaxed);
    reject_committed(consumer, was_committed, is_outlived)?;
    // The library cannot inspect a handler's error, so where a deadlock would explain it, that is assumed.
    let is_deadlock = DB::DEADLOCK_ENDS_TRANSACTION && release_error.is_none_or(|error| is_transient(&error));
    if is_deadlock {
        return Err(contended::<DB>(LossCause::Contention.error(consumer)));
    }
    Err(LossCause::Other.error(consumer).into())
}

/// Keeps the delivery's work in the transaction: stores its value, commits the level of `on_drop`, and releases the savepoint.
async fn release<DB: Store>(
    connection: &mut DB::Connection,
    delivery: &Delivery<'_>,
    Savepoint { release, .. }: &Savepoint,
    join: &OpenJoin,
    on_drop: &mut OnDrop,
) -> sqlx::Result<()> {
    if on_drop.has_rolled_back::<DB>(connection) {
        return Err(LossCause::Other.error(delivery.consumer()).into());
    }
    let store_values = prepare_commit::<DB>(connection, delivery, &delivery.new_values()).await?;
    for name in join.abandoned_names() {
        with_timeout(DB::free_savepoint_name(connection, &name)).await?;
    }
    let sql = match store_values {
        Some(sql) => format!("{sql}; {release}; {}", DB::REPLY_MARKER),
        None => format!("{release}; {}", DB::REPLY_MARKER),
    };
    on_drop.commit_level::<DB>(connection).await?;
    with_timeout(execute_checked::<DB>(connection, &sql)).await?;
    on_drop.disarm();
    Ok(())
}

/// Rolls back to the savepoint. Unless the server confirms that, or says that the savepoint is gone, the connection is
/// discarded.
async fn roll_back<DB: Store>(
    connection: &mut DB::Connection,
    savepoint: &Savepoint,
    join: &OpenJoin,
    on_drop: &mut OnDrop,
) -> sqlx::Result<()> {
    let result = try_roll_back::<DB>(connection, savepoint, on_drop).await;
    if let Err(error) = &result
        && !has_ended_transaction::<DB>(error)
        && !DB::is_sentinel_missing(error)
    {
        discard_connection::<DB>(connection, join, error).await;
    }
    result
}

async fn try_roll_back<DB: Store>(
    connection: &mut DB::Connection,
    Savepoint { roll_back, .. }: &Savepoint,
    on_drop: &mut OnDrop,
) -> sqlx::Result<()> {
    // No other request selects this value, so a late reply cannot pass for it.
    const MARKER: &str = "idempotent_undone";

    match with_timeout(drain(connection)).await {
        Ok(()) | Err(sqlx::Error::Database(_)) => {}
        Err(error) => return Err(error),
    }
    let mut statements = vec![roll_back.clone()];
    statements.extend(on_drop.restore_levels::<DB>(connection));
    statements.push(format!("SELECT '{MARKER}'"));
    expect_reply(&with_timeout(fetch_last_value::<DB>(connection, &statements.join("; "))).await?, MARKER)?;
    on_drop.commit_level::<DB>(connection).await?;
    on_drop.disarm();
    Ok(())
}

/// Returns whether this error says that a conflict has rolled the transaction back. On Galera, any statement can report that.
fn has_ended_transaction<DB: Store>(error: &sqlx::Error) -> bool {
    DB::DEADLOCK_ENDS_TRANSACTION && DB::classify(error) == ErrorClass::Conflict
}

/// Has the connection closed, and records that unless an outage was the cause.
///
/// After an unfinished `COPY`, for example, sqlx gives each request the previous one's reply. The pool would not notice,
/// because the library has read the error that would have failed its ping.
async fn discard_connection<DB: Store>(connection: &mut DB::Connection, join: &OpenJoin, error: &sqlx::Error) {
    let is_outage = DB::classify(error) == ErrorClass::Unknown && is_transient(error);
    join.outermost.is_disconnected.fetch_or(!is_outage, Ordering::Relaxed);
    // A healthy server may first have to send the rest of a long `COPY`.
    disconnect::<DB>(connection, if is_outage { CLEANUP_TIMEOUT } else { REPLY_TIMEOUT }).await;
}

/// Returns the error that tells the caller to give up its transaction, and logs the cause.
fn transaction_lost<DB: Store>(delivery: &Delivery<'_>, join: &OpenJoin, cause: &sqlx::Error) -> sqlx::Error {
    let consumer = delivery.consumer();
    tracing::warn!(
        consumer,
        error = cause.to_string(),
        "the caller's transaction was lost; drop it, and retry its messages in a new one"
    );
    if !is_transient(cause) || join.outermost.is_disconnected.load(Ordering::Relaxed) {
        return LossCause::Other.error(consumer).into();
    }
    match DB::classify(cause) {
        ErrorClass::Conflict | ErrorClass::Busy | ErrorClass::DatabaseLocked => {
            contended::<DB>(LossCause::Contention.error(consumer))
        }
        _ => LossCause::Outage.error(consumer).into(),
    }
}
