//! Keeps the messages of a group apart, and records what happened to their transaction.

use std::time::Duration;

use sqlx::error::ErrorKind;
use sqlx::{Connection as _, Pool};
use tokio::time::Instant;

use super::contention::{Contention, SAVING_PER_MESSAGE, Sharing};
use super::recovery::{Ending, MAX_CONFLICTS};
use crate::error::Error;
use crate::pipeline::delivery::Delivery;
use crate::store::batch::{BatchLock, BatchStore, Boundaries, CONTENTION_THRESHOLD};
use crate::store::errors::ErrorClass;
use crate::store::interface::{Verdict, expect_reply};
use crate::store::timeout::{MAX_LOCK_WAIT, with_timeout};

/// One pass of the handler over a group. For a message that runs alone, it sends nothing.
pub(crate) struct GroupRun {
    consumer: &'static str,
    pub(crate) sharing: Sharing,
    boundaries: Boundaries,
    /// Whether the database could not prepare the transaction for sharing, or the batch lock stayed busy.
    is_refused: bool,
    /// The offsets in the group of the messages that the handler was called for.
    pub(crate) started: Vec<usize>,
    /// How many of those are known to have written nothing outside the transaction.
    contained: usize,
    /// Whether sqlx rolled the transaction back under a handler.
    was_ended_by_sqlx: bool,
    /// The offset of the message at which the pass stopped.
    suspect: Option<usize>,
    start: Instant,
    fastest: Duration,
    is_blocked: bool,
}

impl GroupRun {
    pub(crate) fn new(consumer: &'static str, sharing: Sharing) -> Self {
        Self {
            consumer,
            sharing,
            boundaries: Boundaries::default(),
            is_refused: false,
            started: Vec::new(),
            contained: 0,
            was_ended_by_sqlx: false,
            suspect: None,
            start: Instant::now(),
            fastest: Duration::MAX,
            is_blocked: false,
        }
    }

    /// Prepares the transaction for `messages` messages.
    pub(crate) async fn open<DB: BatchStore>(
        &mut self,
        connection: &mut DB::Connection,
        messages: usize,
    ) -> sqlx::Result<()> {
        let saving = SAVING_PER_MESSAGE * u32::try_from(messages).unwrap_or(u32::MAX);
        let wait = (CONTENTION_THRESHOLD + saving).min(MAX_LOCK_WAIT);
        let lock = match self.sharing {
            Sharing::Alone => return Ok(()),
            Sharing::InTurns => Some(BatchLock { consumer: self.consumer, wait }),
            Sharing::Concurrent => None,
        };
        let Ok(Some(boundaries)) = with_timeout(DB::share(connection, lock)).await else {
            self.is_refused = true;
            return Err(self.lost());
        };
        self.boundaries = boundaries;
        Ok(())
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
            self.fastest = self.fastest.min(start.elapsed());
        }
        if self.sharing == Sharing::Alone {
            return Ok(());
        }

        let is_intact = with_timeout(self.check::<DB>(connection, verdict)).await.is_ok();
        self.is_blocked |= start.elapsed() >= CONTENTION_THRESHOLD;
        // The handler may have caught a lock timeout that it would not have got alone.
        let is_doubtful = self.is_blocked && DB::LIMITS_LOCK_WAITS;
        if is_intact && !is_doubtful && verdict == Verdict::Commit {
            return Ok(());
        }
        self.suspect = Some(offset);
        Err(self.lost())
    }

    async fn check<DB: BatchStore>(&mut self, connection: &mut DB::Connection, verdict: Verdict) -> sqlx::Result<()> {
        let has_unsent_rollback = connection.should_flush();
        // The error of a statement that this handler abandoned would otherwise reach the next one.
        let pending = connection.flush().await;
        if self.was_ended_by_sqlx {
            let had_ended_before = pending.is_err_and(|error| DB::classify(&error) == ErrorClass::NoTransaction);
            if !had_ended_before {
                let stopped_at_once = has_unsent_rollback && verdict == Verdict::RollBack;
                self.contained = if stopped_at_once { self.started.len() } else { self.started.len() - 1 };
            }
            return Err(self.lost());
        }
        pending?;
        if verdict == Verdict::Commit
            && let Some(sql) = &self.boundaries.after_each
        {
            DB::execute(connection, sql).await?;
            self.contained = self.started.len();
        }
        Ok(())
    }

    /// Releases the batch lock. Before a commit, it also checks that replies still match their requests: after a handler
    /// has cancelled a ping or a `COPY`, the later ones have read the wrong rows.
    pub(crate) async fn close<DB: BatchStore>(&self, connection: &mut DB::Connection) -> sqlx::Result<()> {
        const MARKER: &str = "73190465";
        let sql = match self.boundaries.unlock {
            Some(unlock) => format!("{unlock}; SELECT {MARKER}"),
            None if self.sharing == Sharing::Alone || self.suspect.is_some() => return Ok(()),
            None => format!("SELECT {MARKER}"),
        };
        expect_reply(&with_timeout(DB::execute(connection, &sql)).await?, MARKER)
    }

    /// Works out how a failed group ended. `error` is `None` if the pass stopped and the rollback found nothing worse.
    pub(crate) fn ending<DB: BatchStore>(&self, delivery: &Delivery<'_>, error: Option<&sqlx::Error>) -> Ending {
        match error.and_then(|error| Error::find(error)) {
            Some(Error::TransactionLost { claim_kept: true, .. }) => return Ending::CommittedEarly,
            Some(Error::CommitUnknown { .. }) if self.sharing != Sharing::Alone => return Ending::Outage,
            _ if self.started.is_empty() && error.is_some_and(is_outage::<DB>) => return Ending::Outage,
            _ => {}
        }
        let exposed = self.started.len() - self.contained;
        if self.was_ended_by_sqlx || (delivery.has_ended_early && DB::AUTOCOMMITS_AFTER_END) {
            return if exposed == 0 { Ending::RolledBack } else { Ending::EndedEarly { exposed } };
        }
        // Where nothing autocommits, an early end is how the database resolves a deadlock.
        if delivery.has_ended_early || self.is_blocked || self.is_refused {
            Ending::Conflict
        } else {
            Ending::RolledBack
        }
    }

    /// Returns the offset of the message that is most likely to have caused a failure.
    pub(crate) fn suspect(&self, delivery: &Delivery<'_>) -> Option<usize> {
        self.suspect.or(delivery.rejected)
    }

    /// Restricts the consumer's next groups. `conflicts` counts the groups in a row that have ended in a conflict.
    pub(crate) fn record_contention<DB: BatchStore>(&self, pool: &Pool<DB>, conflicts: u32) {
        let needed = if self.is_refused || conflicts >= MAX_CONFLICTS {
            Sharing::Alone
        } else if self.is_blocked || conflicts > 0 {
            Sharing::InTurns
        } else {
            Sharing::Concurrent
        };
        if needed != Sharing::Concurrent {
            tracing::debug!(consumer = self.consumer, sharing = ?needed, "restricting shared transactions");
        }
        Contention::with(pool, self.consumer, |state| state.record(self.fastest, self.start.elapsed(), needed));
    }

    fn lost(&self) -> sqlx::Error {
        Error::TransactionLost { consumer: self.consumer, claim_kept: false }.into()
    }
}

/// Returns whether an error from claiming would be the same for any message.
fn is_outage<DB: BatchStore>(error: &sqlx::Error) -> bool {
    if let Some(own) = Error::find(error) {
        return matches!(own, Error::NotMigrated { .. });
    }
    // A constraint rejects a particular row, as a foreign key or a missing partition for one sender does.
    let is_constraint = error.as_database_error().is_some_and(|error| error.kind() != ErrorKind::Other);
    !is_constraint && DB::classify(error) != ErrorClass::Conflict
}
