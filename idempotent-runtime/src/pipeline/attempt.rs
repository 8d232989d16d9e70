//! Attempts to claim messages on a pool, and decides what follows an attempt that claimed none.

use std::time::Duration;

use sqlx::Pool;
use tokio::time::Instant;

use super::commit::Claimed;
use super::delivery::Delivery;
use super::errors::map_claim_error;
use super::waiting::{Turn, affordable_lock_wait, back_off};
use super::{claims, duplicates};
use crate::error::Error;
use crate::outcome::Outcome;
use crate::store::guard::ConnectionGuard;
use crate::store::interface::{BeginOptions, Failure, Store};
use crate::store::rows::PrimaryKey;
use crate::store::timeout::{DEFAULT_WAIT, RETRY_TIMEOUT, with_timeout};

/// Why an attempt left nothing for the handler to do.
pub(crate) enum Miss {
    /// Every message is a duplicate or stale.
    NothingNew,
    Failed(sqlx::Error),
}

impl From<sqlx::Error> for Miss {
    fn from(error: sqlx::Error) -> Self {
        Self::Failed(error)
    }
}

/// What follows a [`Miss`].
pub(crate) enum Next {
    Skip,
    Retry,
}

/// The attempts of one delivery, and the limits on them.
pub(crate) struct Attempts<'p, DB: Store> {
    pool: &'p Pool<DB>,
    wait: Duration,
    turn: Option<Turn>,
    is_first: bool,
    /// When the first attempt got its connection.
    start: Instant,
    /// Where `wait` counts from: the later of the start of the delivery and the time that its queue became blocked.
    waiting_since: Instant,
    /// After a failover, every connection that was in the pool may be read-only.
    read_only_retries: u32,
}

impl<'p, DB: Store> Attempts<'p, DB> {
    pub(crate) fn new(pool: &'p Pool<DB>, delivery: &Delivery<'_>) -> Self {
        let now = Instant::now();
        let wait = delivery.wait().unwrap_or(DEFAULT_WAIT);
        Self { pool, wait, turn: None, is_first: true, start: now, waiting_since: now, read_only_retries: pool.size() }
    }

    /// Gets a connection for the next attempt. The first attempt waits for its turn before that.
    pub(crate) async fn acquire(&mut self, delivery: &Delivery<'_>) -> sqlx::Result<ConnectionGuard<DB>> {
        if !self.is_first {
            return ConnectionGuard::acquire(self.pool).await;
        }
        self.is_first = false;
        let Some(mut turn) = Turn::take(self.pool, delivery.claims, self.wait).await else {
            return Err(Error::InProgress { consumer: delivery.consumer() }.into());
        };
        let guard = ConnectionGuard::acquire(self.pool).await?;
        self.start = Instant::now();
        self.waiting_since = self.waiting_since.max(turn.blocked_since());
        self.turn = Some(turn);
        Ok(guard)
    }

    /// Begins a transaction and claims the messages in it.
    pub(crate) async fn try_claim<'c>(
        &mut self,
        guard: &'c mut ConnectionGuard<DB>,
        delivery: &mut Delivery<'_>,
    ) -> Result<Claimed<'c, DB>, Miss> {
        let options = self.begin_options(guard, delivery).await?;
        let (connection, is_clean) = guard.split();
        let (mut transaction, inserted) = if delivery.claims.len() == 1
            && let Some(row) = delivery.claim_row(0)
        {
            with_timeout(DB::begin_and_insert(connection, options, row)).await?
        } else {
            let mut transaction = with_timeout(DB::begin(connection, options)).await?;
            let inserted = claims::insert::<DB>(&mut transaction, delivery, options.lock_wait).await?;
            (transaction, inserted)
        };
        claims::decide_outcomes::<DB>(&mut transaction, delivery, inserted, options.lock_wait).await?;
        self.end_turn();

        if delivery.has_new_messages() { Ok(Claimed { transaction, is_clean }) } else { Err(Miss::NothingNew) }
    }

    async fn begin_options(
        &self,
        guard: &mut ConnectionGuard<DB>,
        delivery: &Delivery<'_>,
    ) -> sqlx::Result<BeginOptions> {
        let has_own_wait = delivery.wait().is_some();
        let was_blocked_in_queue = self.waiting_since < self.start;
        let busy_timeout = if has_own_wait || was_blocked_in_queue { guard.save_busy_timeout().await? } else { None };
        let lock_wait = match busy_timeout {
            // SQLite's own timeout applies, less the time in the queue.
            Some(timeout) if !has_own_wait => timeout.saturating_sub(self.waiting_since.elapsed()),
            _ => self.remaining_wait().min(affordable_lock_wait(self.pool)),
        };
        let isolation = delivery.claims.iter().filter_map(|claim| claim.isolation).max();
        Ok(BeginOptions { isolation, lock_wait, busy_timeout })
    }

    /// Releases the connection after a miss, and decides whether to skip the messages, try again or fail.
    pub(crate) async fn resolve(
        &mut self,
        mut guard: ConnectionGuard<DB>,
        delivery: &mut Delivery<'_>,
        miss: Miss,
    ) -> sqlx::Result<Next> {
        match miss {
            Miss::NothingNew => with_timeout(DB::end_skipped(guard.connection())).await?,
            Miss::Failed(error) => {
                if !self.is_duplicate(&mut guard, delivery, &error).await? {
                    return self.retry_or_fail(guard, delivery, error).await;
                }
                delivery.work.outcomes = vec![Outcome::Duplicate];
            }
        }
        guard.release();
        duplicates::load_originals(self.pool, delivery).await?;
        Ok(Next::Skip)
    }

    /// Returns whether `error` is how the database reports that a single claim exists.
    async fn is_duplicate(
        &mut self,
        guard: &mut ConnectionGuard<DB>,
        delivery: &Delivery<'_>,
        error: &sqlx::Error,
    ) -> sqlx::Result<bool> {
        if DB::classify(error) == Failure::UniqueViolation
            && let [claim] = delivery.claims
            && let Some(key) = PrimaryKey::of_claim(claim)
        {
            self.end_turn();
            return with_timeout(DB::confirm_duplicate(guard.connection(), key)).await;
        }
        Ok(false)
    }

    /// Retries after a transient error. That is safe, because the handler has not run.
    async fn retry_or_fail(
        &mut self,
        mut guard: ConnectionGuard<DB>,
        delivery: &Delivery<'_>,
        error: sqlx::Error,
    ) -> sqlx::Result<Next> {
        let failure = match DB::classify(&error) {
            // The library rejected the message itself, so the connection is fine.
            _ if Error::find(&error).is_some() => Failure::Refused,
            Failure::DatabaseLocked if delivery.wait().is_some() => Failure::Busy,
            failure => failure,
        };
        let has_time = self.start.elapsed() < self.wait.max(RETRY_TIMEOUT);
        let should_retry = match failure {
            Failure::Busy => !self.remaining_wait().is_zero(),
            Failure::Conflict | Failure::UniqueViolation => has_time,
            Failure::ReadOnly => has_time && self.read_only_retries > 0,
            Failure::Unknown => has_time && guard.is_dead(&error).await,
            _ => false,
        };

        match failure {
            Failure::Unknown | Failure::ReadOnly => drop(guard),
            _ => guard.abandon(),
        }
        if !should_retry {
            return Err(match failure {
                Failure::Busy => Error::InProgress { consumer: delivery.consumer() }.into(),
                _ => map_claim_error::<DB>(error, delivery.consumer()),
            });
        }
        if failure == Failure::ReadOnly {
            self.read_only_retries -= 1;
        } else {
            back_off(self.start.elapsed()).await;
        }
        Ok(Next::Retry)
    }

    fn remaining_wait(&self) -> Duration {
        self.wait.saturating_sub(self.waiting_since.elapsed())
    }

    fn end_turn(&mut self) {
        if let Some(turn) = self.turn.take() {
            turn.succeed();
        }
    }
}
