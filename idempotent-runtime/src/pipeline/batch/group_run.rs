//! Keeps the messages of a group apart, and records what happened to their transaction.

use std::time::Duration;

use sqlx::Connection as _;
use sqlx::error::ErrorKind;
use sqlx_core::transaction::TransactionManager as _;
use tokio::time::Instant;

use super::contention::{Contention, SAVING_PER_MESSAGE, Sharing};
use super::recovery::{Ending, MAX_CONFLICTS};
use crate::error::Error;
use crate::pipeline::commit::drain;
use crate::pipeline::delivery::{Delivery, Loss, Verdict};
use crate::store::batch::{BatchStore, Boundaries, CONTENTION_THRESHOLD};
use crate::store::errors::ErrorClass;
use crate::store::request::{execute, expect_reply, fetch_last_value};
use crate::store::timeout::{MAX_LOCK_WAIT, REPLY_TIMEOUT, with_timeout};

/// One pass of the handler over a group. A message that runs alone gets the transaction of a single delivery.
pub(crate) struct GroupRun {
    consumer: &'static str,
    pub(crate) sharing: Sharing,
    messages: u32,
    /// How long to wait for the batch lock, if the group takes it.
    lock_wait: Option<Duration>,
    contention: Contention,
    boundaries: Boundaries,
    obstacle: Option<Obstacle>,
    /// The offsets in the group of the messages that the handler was called for.
    pub(crate) started: Vec<usize>,
    /// How many of those are known to have written nothing outside the transaction.
    contained: usize,
    /// Whether sqlx rolled the transaction back under a handler.
    was_ended_by_sqlx: bool,
    /// Whether sqlx rolled back only spare levels, under a handler that then returned `Ok`.
    was_undone: bool,
    /// The offset of the message at which the pass stopped.
    suspect: Option<usize>,
    start: Instant,
}

/// A reason to stop sharing a transaction other than a handler's error.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    /// The database could not prepare the transaction, or the batch lock stayed busy.
    Refused,
    /// A handler was slow. Even if it succeeded, it may have caught a lock timeout that it would not have got alone.
    Blocked,
    /// Other workers have stopped sharing, and this group's locks would hold them all up.
    InTheWay,
    /// The connection is dead, or sqlx can no longer read its replies.
    Broken,
}

impl GroupRun {
    /// `repeats` says how often these messages have been repeated already.
    pub(crate) fn new(consumer: &'static str, messages: usize, repeats: u32, contention: Contention) -> Self {
        let messages = u32::try_from(messages).unwrap_or(u32::MAX);
        let (sharing, lock_wait) = match (messages, contention.sharing()) {
            // A message that has lost a deadlock waits for a turn, so that it does not lose to the next batch too.
            (1, _) => (Sharing::Alone, (repeats == 1).then_some(MAX_LOCK_WAIT)),
            (_, Sharing::Concurrent) => (Sharing::Concurrent, None),
            _ => (Sharing::InTurns, Some(MAX_LOCK_WAIT.min(CONTENTION_THRESHOLD + SAVING_PER_MESSAGE * messages))),
        };
        Self {
            consumer,
            sharing,
            messages,
            lock_wait,
            contention,
            boundaries: Boundaries::default(),
            obstacle: None,
            started: Vec::new(),
            contained: 0,
            was_ended_by_sqlx: false,
            was_undone: false,
            suspect: None,
            start: Instant::now(),
        }
    }

    /// Prepares the transaction for the group.
    pub(crate) async fn open<DB: BatchStore>(&mut self, connection: &mut DB::Connection) -> sqlx::Result<()> {
        let prepare = async {
            if let Some(wait) = self.lock_wait
                && !DB::lock(connection, self.consumer, wait).await?
            {
                return Ok(None);
            }
            if self.sharing == Sharing::Alone {
                Ok(Some(Boundaries::default()))
            } else {
                DB::share(connection, self.contention.checking()).await
            }
        };
        let Ok(Some(boundaries)) = with_timeout(prepare).await else {
            self.obstacle = Some(Obstacle::Refused);
            return Err(self.lost());
        };
        for _ in 0..boundaries.spare_levels {
            with_timeout(DB::TransactionManager::begin(connection, None)).await?;
        }
        self.boundaries = boundaries;
        Ok(())
    }

    /// Returns how long a handler may run. After an earlier one has abandoned a statement, sqlx can wait forever.
    pub(crate) fn time_limit(&self) -> Duration {
        if self.sharing == Sharing::Alone { Duration::MAX } else { REPLY_TIMEOUT }
    }

    /// Records a handler that began at `start` and has returned. Fails if the transaction is unfit for the next one.
    pub(crate) async fn end_message<DB: BatchStore>(
        &mut self,
        connection: &mut DB::Connection,
        offset: usize,
        start: Instant,
        verdict: Verdict,
    ) -> sqlx::Result<()> {
        self.started.push(offset);
        self.was_ended_by_sqlx = !connection.is_in_transaction();
        if verdict == Verdict::Commit {
            self.contention.record_handler_time(start.elapsed());
        }
        let is_alone = self.sharing == Sharing::Alone;
        let checked = if is_alone { Ok(()) } else { with_timeout(self.check::<DB>(connection, verdict)).await };
        if checked.as_ref().is_err_and(|error| error.as_database_error().is_none()) {
            self.obstacle = Some(Obstacle::Broken);
        } else if DB::HAS_ROW_LOCKS && start.elapsed() >= CONTENTION_THRESHOLD {
            self.obstacle = Some(Obstacle::Blocked);
        } else if !is_alone && self.contention.sharing() == Sharing::Alone {
            self.obstacle = Some(Obstacle::InTheWay);
        }
        if is_alone || (checked.is_ok() && self.obstacle.is_none() && verdict == Verdict::Commit) {
            return Ok(());
        }
        self.suspect = Some(offset);
        Err(self.lost())
    }

    async fn check<DB: BatchStore>(&mut self, connection: &mut DB::Connection, verdict: Verdict) -> sqlx::Result<()> {
        let pending = drain(connection).await;
        if self.was_ended_by_sqlx {
            self.contained = self.started.len() - 1;
            return Err(self.lost());
        }
        let (levels, spare_levels) = (nested_levels::<DB>(connection), self.boundaries.spare_levels);
        if spare_levels > 0 && levels != spare_levels {
            self.was_undone = levels < spare_levels && verdict == Verdict::Commit;
            return Err(self.lost());
        }
        pending?;
        if verdict == Verdict::Commit
            && let Some(sql) = &self.boundaries.after_each
        {
            execute::<DB>(connection, sql).await?;
            self.contained = self.started.len();
        }
        Ok(())
    }

    /// Undoes [`open`](Self::open), and fails if the transaction must not commit.
    pub(crate) async fn close<DB: BatchStore>(&self, connection: &mut DB::Connection) -> sqlx::Result<()> {
        // After a handler has cancelled a ping or a `COPY`, replies no longer match their requests, and the later
        // handlers have read the wrong rows. The commit's own marker would show that too late.
        const MARKER: &str = "73190465";

        if self.obstacle == Some(Obstacle::Broken) {
            return Err(self.lost());
        }
        let Boundaries { after_all, spare_levels, .. } = &self.boundaries;
        let has_stopped = self.suspect.is_some();
        let mut result = Ok(());
        // A transaction that needs spare levels may be aborted by now. Its rollback does the work of `after_all`.
        if self.sharing != Sharing::Alone && !(has_stopped && *spare_levels > 0) {
            let reply =
                with_timeout(fetch_last_value::<DB>(connection, &format!("{after_all}; SELECT {MARKER}"))).await;
            result = reply.and_then(|reply| expect_reply(&reply, MARKER));
            if result.as_ref().is_err_and(|error| DB::classify(error) == ErrorClass::Refused) {
                self.contention.check_after_each();
            }
        }
        if result.is_ok()
            && self.lock_wait.is_some()
            && let Some(unlock) = DB::UNLOCK
        {
            with_timeout(execute::<DB>(connection, unlock)).await?;
        }
        // Unlike commits, these rollbacks share a round trip.
        for _ in 0..nested_levels::<DB>(connection).min(*spare_levels) {
            DB::TransactionManager::start_rollback(connection);
        }
        if *spare_levels > 0 {
            with_timeout(drain(connection)).await?;
        }
        result
    }

    /// Works out how a failed group ended. `error` is `None` if the pass stopped and the rollback found nothing worse.
    pub(crate) fn ending<DB: BatchStore>(&self, delivery: &Delivery<'_>, error: Option<&sqlx::Error>) -> Ending {
        match error.and_then(|error| Error::find(error)) {
            Some(Error::TransactionLost { claim_kept: true, .. }) => return Ending::CommittedEarly,
            Some(Error::CommitUnknown { .. }) if self.sharing != Sharing::Alone => return Ending::Outage,
            _ if self.started.is_empty() && error.is_some_and(is_outage::<DB>) => return Ending::Outage,
            _ => {}
        }
        let has_ended_early = delivery.loss == Some(Loss::Ended);
        let exposed = self.started.len() - self.contained;
        let ignored_the_end = self.sharing == Sharing::Alone && error.is_some();
        if self.was_ended_by_sqlx || (has_ended_early && (DB::AUTOCOMMITS_AFTER_END || ignored_the_end)) {
            return if exposed == 0 { Ending::RolledBack } else { Ending::EndedEarly { exposed } };
        }
        if self.was_undone {
            return Ending::Undone;
        }
        let is_contended = self.obstacle.is_some() || self.contention.sharing() != Sharing::Concurrent;
        match (self.obstacle, self.sharing) {
            // Where nothing autocommits, an early end is how the database resolves a deadlock.
            _ if has_ended_early => Ending::Conflict,
            (None | Some(Obstacle::Blocked), Sharing::Alone)
                if is_contended && delivery.loss == Some(Loss::Aborted) =>
            {
                Ending::PossibleDeadlock
            }
            (Some(Obstacle::Blocked), Sharing::Alone) | (None | Some(Obstacle::Broken), _) => Ending::RolledBack,
            (Some(_), _) => Ending::Conflict,
        }
    }

    /// Returns the offset of the message that is most likely to have caused a failure.
    pub(crate) fn suspect(&self, delivery: &Delivery<'_>) -> Option<usize> {
        self.suspect.or(delivery.rejected)
    }

    /// Restricts the consumer's next groups, after `conflicts` groups in a row have ended in a conflict.
    pub(crate) fn restrict_sharing(&self, conflicts: u32) {
        if self.obstacle == Some(Obstacle::InTheWay) {
            return;
        }
        let is_refused = self.obstacle == Some(Obstacle::Refused);
        let sharing = if is_refused || conflicts >= MAX_CONFLICTS { Sharing::Alone } else { Sharing::InTurns };
        tracing::debug!(consumer = self.consumer, ?sharing, "restricting shared transactions");
        self.contention.restrict(sharing, self.messages, self.start.elapsed());
    }

    pub(crate) fn lost(&self) -> sqlx::Error {
        Error::TransactionLost { consumer: self.consumer, claim_kept: false }.into()
    }
}

fn nested_levels<DB: BatchStore>(connection: &DB::Connection) -> usize {
    DB::TransactionManager::get_transaction_depth(connection).saturating_sub(1)
}

/// Returns whether an error from claiming would be the same for any message.
fn is_outage<DB: BatchStore>(error: &sqlx::Error) -> bool {
    if let Some(own) = Error::find(error) {
        return matches!(own, Error::NotMigrated { .. });
    }
    // A constraint rejects a particular row, as a foreign key or a missing partition for one sender does.
    let is_constraint = error.as_database_error().is_some_and(|error| error.kind() != ErrorKind::Other);
    !is_constraint && !matches!(DB::classify(error), ErrorClass::Conflict | ErrorClass::RowRejected)
}
