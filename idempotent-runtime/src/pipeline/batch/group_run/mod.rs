//! Keeps the messages of a group apart, and records why the pass over them stopped.

mod ending;

use std::sync::atomic::Ordering;
use std::time::Duration;

use sqlx::Connection as _;
use tokio::time::Instant;

pub(crate) use self::ending::GroupEnding;
use super::contention::{Contention, Sharing};
use super::lock::BatchLock;
use super::reasons;
use super::subtransactions::Usage;
use crate::pipeline::delivery::Verdict;
use crate::pipeline::join::frame::count_joins;
use crate::store::batch::{BatchStore, Boundaries, CONTENTION_THRESHOLD, Checking, Reason};
use crate::store::errors::ErrorClass;
use crate::store::interface::Condition;
use crate::store::request::{execute, expect_reply, fetch_last_value};
use crate::store::sqlx_internals::{begin_level, commit_level, drain, nested_levels, queue_rollback};
use crate::store::timeout::with_timeout;

/// How long a handler may run in a shared transaction. It may be waiting for the group's own locks through another
/// connection, which no database detects. And after an earlier handler has abandoned a statement, sqlx can wait forever.
const TIME_LIMIT: Duration = Duration::from_secs(2);

/// How many conflicts in a row a batch tolerates before it stops sharing.
const MAX_CONFLICTS: u32 = 3;

/// One *pass* over a group: a call of the handler for each new message, all in one transaction. A message that runs alone
/// gets the transaction of a single delivery.
pub(crate) struct GroupRun {
    pub(crate) sharing: Sharing,
    pub(crate) messages: u32,
    contention: Contention,
    checking: Checking,
    /// Set once the transaction is prepared for several messages.
    boundaries: Option<Boundaries>,
    /// The offsets in the group of the messages that the handler was called for.
    pub(crate) started: Vec<usize>,
    /// How many of those have passed a check of their own, and so have written nothing outside the transaction.
    contained: usize,
    /// The open savepoints when they were last counted.
    counted: Usage,
    /// `None` if the pass never began, or went through.
    pub(crate) stop: Option<StopReason>,
    start: Instant,
}

/// Why a pass stopped: at the last message that started, or before the first.
///
/// A message that runs alone is not stopped, and commits if it can. Its `StopReason` only explains a failure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// The handler failed, or the check after it did.
    Failed,
    /// The handler was slow. Even if it succeeded, it may have caught a lock timeout that it would not have got alone.
    Blocked,
    /// The handler ran into the time limit.
    Cancelled,
    /// The consumer's groups must now be smaller or better checked than this one, or its turn did not come.
    Restricted,
    /// The connection is dead, or sqlx can no longer read its replies.
    Broken,
    /// sqlx rolled the transaction back under the handler.
    EndedBySqlx,
    /// sqlx rolled back only [spare levels](BatchStore::SPARE_LEVELS), and the handler then returned `Ok`.
    SpareLevelLost,
}

impl GroupRun {
    pub(crate) fn new(messages: usize, contention: Contention) -> Self {
        let messages = u32::try_from(messages).unwrap_or(u32::MAX);
        let sharing = match (messages, contention.sharing()) {
            (1, _) => Sharing::Alone,
            (_, Sharing::Concurrent) => Sharing::Concurrent,
            _ => Sharing::InTurns,
        };
        Self {
            sharing,
            messages,
            checking: contention.checking(),
            contention,
            boundaries: None,
            started: Vec::new(),
            contained: 0,
            counted: Usage::default(),
            stop: None,
            start: Instant::now(),
        }
    }

    /// Prepares the transaction for the group. A restriction stops the pass without an error.
    pub(crate) async fn open<DB: BatchStore>(
        &mut self,
        connection: &mut DB::Connection,
        lock: Option<&BatchLock>,
    ) -> sqlx::Result<()> {
        let (reason, error) = match with_timeout(self.prepare::<DB>(connection, lock)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(reason)) => (reason, None),
            Err(sqlx::Error::Database(error)) => (reasons::REFUSED, Some(error.to_string())),
            Err(error) => {
                self.stop = Some(StopReason::Broken);
                return Err(error);
            }
        };
        if self.sharing != Sharing::Alone {
            self.stop_sharing(reason, error.as_deref());
        }
        self.stop = Some(StopReason::Restricted);
        Ok(())
    }

    async fn prepare<DB: BatchStore>(
        &mut self,
        connection: &mut DB::Connection,
        lock: Option<&BatchLock>,
    ) -> sqlx::Result<Result<(), Reason>> {
        let may_run = match lock {
            None => true,
            Some(lock) if DB::UNLOCK.is_some() => lock.is_held.load(Ordering::Relaxed),
            Some(lock) => DB::lock(connection, self.contention.consumer, lock.wait).await?,
        };
        if !may_run {
            return Ok(Err(reasons::CONTENTION));
        }
        if self.sharing == Sharing::Alone {
            return Ok(Ok(()));
        }
        for _ in 0..DB::SPARE_LEVELS {
            begin_level::<DB>(connection).await?;
        }
        Ok(DB::share(connection, self.checking).await?.map(|boundaries| self.boundaries = Some(boundaries)))
    }

    /// Returns how long a handler may run before it is cancelled.
    pub(crate) fn time_limit(&self) -> Duration {
        if self.sharing == Sharing::Alone { Duration::MAX } else { TIME_LIMIT }
    }

    /// Examines the transaction after a handler that began at `start` has returned, and says why no other may follow.
    pub(crate) async fn examine<DB: BatchStore>(
        &mut self,
        connection: &mut DB::Connection,
        start: Instant,
        verdict: Verdict,
    ) -> Option<StopReason> {
        if verdict == Verdict::Commit {
            self.contention.record_handler_time(start.elapsed());
        }
        let is_shared = self.sharing != Sharing::Alone;
        let stop = if !connection.is_in_transaction() {
            Some(StopReason::EndedBySqlx)
        } else if is_shared {
            match with_timeout(self.check::<DB>(connection, verdict)).await {
                Ok(stop) => stop,
                Err(sqlx::Error::Database(_)) => Some(StopReason::Failed),
                Err(_) => Some(StopReason::Broken),
            }
        } else {
            None
        };
        // Other transactions may be the cause of a plain failure, and they can stop a handler that succeeded.
        match stop {
            None | Some(StopReason::Failed) if DB::HAS_SERVER && start.elapsed() >= CONTENTION_THRESHOLD => {
                Some(StopReason::Blocked)
            }
            None | Some(StopReason::Failed) if is_shared && self.must_give_way::<DB>() => Some(StopReason::Restricted),
            stop => stop,
        }
    }

    async fn check<DB: BatchStore>(
        &mut self,
        connection: &mut DB::Connection,
        verdict: Verdict,
    ) -> sqlx::Result<Option<StopReason>> {
        let pending = drain(connection).await;
        let levels = nested_levels::<DB>(connection);
        if DB::SPARE_LEVELS > 0 && levels != DB::SPARE_LEVELS {
            let is_ignored = levels < DB::SPARE_LEVELS && verdict == Verdict::Commit;
            return Ok(Some(if is_ignored { StopReason::SpareLevelLost } else { StopReason::Failed }));
        }
        pending?;
        if verdict == Verdict::RollBack {
            return Ok(Some(StopReason::Failed));
        }

        let after_each = self.boundaries.as_ref().and_then(|boundaries| boundaries.after_each.as_deref());
        if let Some(count) = DB::COUNT_SAVEPOINTS.filter(|_| self.is_count_due()) {
            let sql = format!("{}; {count}", after_each.unwrap_or_default());
            let reply = fetch_last_value::<DB>(connection, &sql).await?;
            let savepoints = reply.parse().map_err(|_| sqlx::Error::Protocol("expected a count".to_owned()))?;
            self.counted = Usage { subtransactions: savepoints, messages: self.started.len() };
            if savepoints == 0 { self.contention.count_less_often() } else { self.contention.check_after_each() }
        } else if let Some(sql) = after_each {
            execute::<DB>(connection, sql).await?;
        }
        if after_each.is_some() {
            self.contained = self.started.len();
        }
        Ok(None)
    }

    /// Unless the handler is known to leave savepoints, they are counted only now and then. The group's own check finds
    /// those of its last messages.
    fn is_count_due(&self) -> bool {
        let has_more = self.started.len() < self.messages as usize;
        self.checking == Checking::AfterEach
            || (has_more && self.started.len() - self.counted.messages >= self.contention.count_interval())
    }

    fn usage(&self) -> Usage {
        Usage { subtransactions: self.counted.subtransactions + count_joins(), messages: self.started.len() }
    }

    /// Returns whether the group must end and run again, in the way that the consumer's groups now have to.
    fn must_give_way<DB: BatchStore>(&self) -> bool {
        let usage = self.usage();
        if DB::COUNT_SAVEPOINTS.is_some() && usage.is_too_high(self.messages as usize) {
            self.contention.set_group_size(usage.group_size());
            self.contention.report(reasons::SUBTRANSACTIONS, None);
            if usage.group_size() < 2 {
                self.stop_sharing(reasons::SUBTRANSACTIONS, None);
            }
            return true;
        }
        // If other workers have stopped sharing, this group's locks would hold them all up.
        self.contention.sharing() == Sharing::Alone
            || (self.counted.subtransactions > 0 && self.checking == Checking::AfterAll)
    }

    /// Undoes [`open`](Self::open), and records what the connection needs. Fails if the transaction must not commit.
    pub(crate) async fn close<DB: BatchStore>(
        &self,
        connection: &mut DB::Connection,
        condition: &mut Option<Condition>,
        verdict: Verdict,
    ) -> sqlx::Result<()> {
        *condition = Some(Condition::Unknown);
        match self.stop {
            Some(StopReason::Broken) => {}
            // The handler may have left a lock, a setting or half of a reply. SQLite's connection may hold the database.
            Some(StopReason::Cancelled) if DB::HAS_SERVER => *condition = Some(Condition::Unusable),
            _ if self.sharing == Sharing::Alone => *condition = None,
            // Otherwise the errors of unread replies would pass for that of the rollback.
            Some(StopReason::EndedBySqlx) => with_timeout(drain(connection)).await?,
            _ => {
                self.restore::<DB>(connection, verdict).await?;
                *condition = None;
            }
        }
        Ok(())
    }

    /// Restores the settings, and ends the spare levels.
    async fn restore<DB: BatchStore>(&self, connection: &mut DB::Connection, verdict: Verdict) -> sqlx::Result<()> {
        // A transaction that needs spare levels may be aborted by now. Its rollback does the work of `after_all`.
        let needs_after_all = verdict == Verdict::Commit || DB::SPARE_LEVELS == 0;
        let result = if needs_after_all { with_timeout(self.send_after_all::<DB>(connection)).await } else { Ok(()) };

        let spare_levels = nested_levels::<DB>(connection).min(DB::SPARE_LEVELS);
        if verdict == Verdict::Commit && result.is_ok() {
            // Rollbacks would share a round trip, but only sqlx knows how much they undo.
            for _ in 0..spare_levels {
                with_timeout(commit_level::<DB>(connection)).await?;
            }
            if DB::COUNT_SAVEPOINTS.is_some() {
                self.contention.set_group_size(self.usage().group_size());
            }
        } else if spare_levels > 0 {
            for _ in 0..spare_levels {
                queue_rollback::<DB>(connection);
            }
            with_timeout(drain(connection)).await?;
        }
        result
    }

    async fn send_after_all<DB: BatchStore>(&self, connection: &mut DB::Connection) -> sqlx::Result<()> {
        // After a handler has cancelled a ping or a `COPY`, replies no longer match their requests, and the later
        // handlers have read the wrong rows. The commit's own marker would show that too late.
        //
        // The value is arbitrary, so that no late reply to a handler's query is likely to equal it. It is a number
        // because one statement serves every database, and MySQL would convert text to the connection's character set.
        const MARKER: &str = "73190465";

        let Some(Boundaries { after_all, .. }) = &self.boundaries else { return Ok(()) };
        let reply = fetch_last_value::<DB>(connection, &format!("{after_all}; SELECT {MARKER}")).await;
        if reply.as_ref().is_err_and(|error| DB::classify(error) == ErrorClass::Refused) {
            // The check cannot say which message failed it, so this consumer's later groups check after each.
            self.contention.check_after_each();
        }
        expect_reply(&reply?, MARKER)
    }

    /// Restricts the consumer's next groups, after `conflicts` groups in a row have ended in a conflict.
    pub(crate) fn restrict_sharing(&self, conflicts: u32) {
        match self.stop {
            Some(StopReason::Restricted) => return,
            Some(StopReason::Cancelled) => return self.stop_sharing(reasons::SLOW_BODY, None),
            _ => {}
        }
        let sharing = if conflicts >= MAX_CONFLICTS { Sharing::Alone } else { Sharing::InTurns };
        tracing::debug!(consumer = self.contention.consumer, ?sharing, "restricting shared transactions");
        self.contention.restrict(sharing, self.messages, self.start.elapsed());
        if self.contention.sharing() == Sharing::Alone {
            self.contention.report(reasons::CONTENTION, None);
        }
    }

    /// Lets the consumer's messages run alone for a while, and says why.
    pub(crate) fn stop_sharing(&self, reason: Reason, error: Option<&str>) {
        self.contention.restrict(Sharing::Alone, self.messages, self.start.elapsed());
        self.contention.report(reason, error);
    }
}
