//! Keeps the messages of a group apart, and records what happened to their transaction.

mod ending;

use std::time::Duration;

use sqlx::Connection as _;
use sqlx_core::transaction::TransactionManager as _;
use tokio::time::Instant;

use super::contention::{Contention, SAVING_PER_MESSAGE, Sharing};
use super::reasons;
use super::recovery::MAX_CONFLICTS;
use super::subtransactions::Usage;
use crate::error::Error;
use crate::pipeline::commit::drain;
use crate::pipeline::delivery::{Verdict, Work};
use crate::pipeline::nesting::count_joins;
use crate::store::batch::{BatchStore, Boundaries, CONTENTION_THRESHOLD, Checking, Reason};
use crate::store::errors::ErrorClass;
use crate::store::request::{execute, expect_reply, fetch_last_value};
use crate::store::timeout::{MAX_LOCK_WAIT, with_timeout};

/// How long a handler may run in a shared transaction. It may be waiting for the group's own locks through another
/// connection, which no database detects. And after an earlier handler has abandoned a statement, sqlx can wait forever.
const TIME_LIMIT: Duration = Duration::from_secs(2);

/// One pass of the handler over a group. A message that runs alone gets the transaction of a single delivery.
pub(crate) struct GroupRun {
    consumer: &'static str,
    pub(crate) sharing: Sharing,
    messages: u32,
    /// How long to wait for the batch lock, if the group takes it.
    pub(crate) lock_wait: Option<Duration>,
    contention: Contention,
    checking: Checking,
    /// Set once the transaction is prepared for several messages.
    boundaries: Option<Boundaries>,
    obstacle: Option<Obstacle>,
    /// The offsets in the group of the messages that the handler was called for.
    pub(crate) started: Vec<usize>,
    /// How many of those are known to have written nothing outside the transaction.
    contained: usize,
    /// How many had run when their open savepoints were last counted, and that count.
    counted: usize,
    savepoints: usize,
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
    /// A handler was slow. Even if it succeeded, it may have caught a lock timeout that it would not have got alone.
    Blocked,
    /// The consumer's groups must now be smaller or better checked than this one, or its turn did not come.
    Restricted,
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
            checking: contention.checking(),
            contention,
            boundaries: None,
            obstacle: None,
            started: Vec::new(),
            contained: 0,
            counted: 0,
            savepoints: 0,
            was_ended_by_sqlx: false,
            was_undone: false,
            suspect: None,
            start: Instant::now(),
        }
    }

    /// Prepares the transaction for the group.
    pub(crate) async fn open<DB: BatchStore>(
        &mut self,
        connection: &mut DB::Connection,
        work: &Work,
    ) -> sqlx::Result<()> {
        let (reason, error) = match with_timeout(self.prepare::<DB>(connection, work)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(reason)) => (reason, None),
            Err(sqlx::Error::Database(error)) => (reasons::REFUSED, Some(error.to_string())),
            Err(error) => {
                self.obstacle = Some(Obstacle::Broken);
                return Err(error);
            }
        };
        if self.sharing != Sharing::Alone {
            self.stop_sharing(reason, error.as_deref());
        }
        self.obstacle = Some(Obstacle::Restricted);
        Err(self.lost())
    }

    async fn prepare<DB: BatchStore>(
        &mut self,
        connection: &mut DB::Connection,
        work: &Work,
    ) -> sqlx::Result<Result<(), Reason>> {
        let may_run = match self.lock_wait {
            None => true,
            Some(_) if DB::UNLOCK.is_some() => work.has_batch_lock,
            Some(wait) => DB::lock(connection, self.consumer, wait).await?,
        };
        if !may_run {
            return Ok(Err(reasons::CONTENTION));
        }
        if self.sharing == Sharing::Alone {
            return Ok(Ok(()));
        }
        for _ in 0..DB::SPARE_LEVELS {
            DB::TransactionManager::begin(connection, None).await?;
        }
        Ok(DB::share(connection, self.checking).await?.map(|boundaries| self.boundaries = Some(boundaries)))
    }

    /// Returns how long a handler may run before it is cancelled.
    pub(crate) fn time_limit(&self) -> Duration {
        if self.sharing == Sharing::Alone { Duration::MAX } else { TIME_LIMIT }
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
        let was_cancelled = start.elapsed() >= self.time_limit();
        let checked = if is_alone { Ok(()) } else { with_timeout(self.check::<DB>(connection, verdict)).await };
        if was_cancelled {
            self.stop_sharing(reasons::SLOW_BODY, None);
        }
        if checked.as_ref().is_err_and(|error| error.as_database_error().is_none()) {
            self.obstacle = Some(Obstacle::Broken);
        } else if DB::HAS_ROW_LOCKS && start.elapsed() >= CONTENTION_THRESHOLD && !was_cancelled {
            self.obstacle = Some(Obstacle::Blocked);
        } else if !is_alone && self.must_give_way::<DB>() {
            self.obstacle = Some(Obstacle::Restricted);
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
        let levels = nested_levels::<DB>(connection);
        if DB::SPARE_LEVELS > 0 && levels != DB::SPARE_LEVELS {
            self.was_undone = levels < DB::SPARE_LEVELS && verdict == Verdict::Commit;
            return Err(self.lost());
        }
        pending?;
        if verdict == Verdict::RollBack {
            return Ok(());
        }

        let after_each = self.boundaries.as_ref().and_then(|boundaries| boundaries.after_each.as_deref());
        if let Some(count) = DB::COUNT_SAVEPOINTS.filter(|_| self.is_count_due()) {
            let sql = format!("{}; {count}", after_each.unwrap_or_default());
            let reply = fetch_last_value::<DB>(connection, &sql).await?;
            self.savepoints = reply.parse().map_err(|_| sqlx::Error::Protocol("expected a count".to_owned()))?;
            self.counted = self.started.len();
            if self.savepoints == 0 { self.contention.count_less_often() } else { self.contention.check_after_each() }
        } else if let Some(sql) = after_each {
            execute::<DB>(connection, sql).await?;
        }
        if after_each.is_some() {
            self.contained = self.started.len();
        }
        Ok(())
    }

    /// Unless the handler is known to leave savepoints, they are counted only now and then. The group's own check finds
    /// those of its last messages.
    fn is_count_due(&self) -> bool {
        let has_more = self.started.len() < self.messages as usize;
        self.checking == Checking::AfterEach
            || (has_more && self.started.len() - self.counted >= self.contention.count_interval())
    }

    fn usage(&self) -> Usage {
        Usage { subtransactions: self.savepoints + count_joins(), messages: self.started.len() }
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
        self.contention.sharing() == Sharing::Alone || (self.savepoints > 0 && self.checking == Checking::AfterAll)
    }

    /// Undoes [`open`](Self::open). Fails if the transaction must not commit, or if the connection needs recovery.
    pub(crate) async fn close<DB: BatchStore>(
        &self,
        connection: &mut DB::Connection,
        verdict: Verdict,
    ) -> sqlx::Result<()> {
        if self.obstacle == Some(Obstacle::Broken) {
            return Err(self.lost());
        }
        if self.sharing == Sharing::Alone {
            return Ok(());
        }
        // A transaction that needs spare levels may be aborted by now. Its rollback does the work of `after_all`.
        let needs_after_all = verdict == Verdict::Commit || DB::SPARE_LEVELS == 0;
        let result = if needs_after_all { with_timeout(self.send_after_all::<DB>(connection)).await } else { Ok(()) };

        let spare_levels = nested_levels::<DB>(connection).min(DB::SPARE_LEVELS);
        if verdict == Verdict::Commit && result.is_ok() {
            // Rollbacks would share a round trip, but only sqlx knows how much they undo.
            for _ in 0..spare_levels {
                with_timeout(DB::TransactionManager::commit(connection)).await?;
            }
            if DB::COUNT_SAVEPOINTS.is_some() {
                self.contention.set_group_size(self.usage().group_size());
            }
        } else if spare_levels > 0 {
            for _ in 0..spare_levels {
                DB::TransactionManager::start_rollback(connection);
            }
            with_timeout(drain(connection)).await?;
        }
        result
    }

    async fn send_after_all<DB: BatchStore>(&self, connection: &mut DB::Connection) -> sqlx::Result<()> {
        // After a handler has cancelled a ping or a `COPY`, replies no longer match their requests, and the later
        // handlers have read the wrong rows. The commit's own marker would show that too late.
        const MARKER: &str = "73190465";

        let Some(Boundaries { after_all, .. }) = &self.boundaries else { return Ok(()) };
        let reply = fetch_last_value::<DB>(connection, &format!("{after_all}; SELECT {MARKER}")).await;
        if reply.as_ref().is_err_and(|error| DB::classify(error) == ErrorClass::Refused) {
            self.contention.check_after_each();
        }
        expect_reply(&reply?, MARKER)
    }

    /// Restricts the consumer's next groups, after `conflicts` groups in a row have ended in a conflict.
    pub(crate) fn restrict_sharing(&self, conflicts: u32) {
        if self.obstacle == Some(Obstacle::Restricted) {
            return;
        }
        let sharing = if conflicts >= MAX_CONFLICTS { Sharing::Alone } else { Sharing::InTurns };
        tracing::debug!(consumer = self.consumer, ?sharing, "restricting shared transactions");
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

    pub(crate) fn lost(&self) -> sqlx::Error {
        Error::TransactionLost { consumer: self.consumer, claim_kept: false }.into()
    }
}

fn nested_levels<DB: BatchStore>(connection: &DB::Connection) -> usize {
    DB::TransactionManager::get_transaction_depth(connection).saturating_sub(1)
}
