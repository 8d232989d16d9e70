//! The *batch lock*, an advisory lock by which a consumer's groups take turns. Results never depend on it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::contention::{SAVING_PER_MESSAGE, Sharing};
use crate::store::batch::{BatchStore, CONTENTION_THRESHOLD};
use crate::store::guard::Cleanup;
use crate::store::timeout::{MAX_LOCK_WAIT, with_timeout};

/// One group's request for the lock. `GroupRun::open` takes it in the transaction, unless that would be too late.
pub(crate) struct BatchLock {
    pub(super) wait: Duration,
    /// Whether [`take_before_begin`](Self::take_before_begin) got the lock.
    pub(super) is_held: AtomicBool,
}

impl BatchLock {
    /// Returns `None` if the group needs no turn. `repeats` says how often its messages have been repeated already.
    pub(crate) fn for_group(sharing: Sharing, messages: u32, repeats: u32) -> Option<Self> {
        let wait = match sharing {
            Sharing::InTurns => MAX_LOCK_WAIT.min(CONTENTION_THRESHOLD + SAVING_PER_MESSAGE * messages),
            // A message that has lost a deadlock waits for a turn, so that it does not lose to the next batch too.
            Sharing::Alone if repeats == 1 => MAX_LOCK_WAIT,
            Sharing::Alone | Sharing::Concurrent => return None,
        };
        Some(Self { wait, is_held: AtomicBool::new(false) })
    }

    /// Tries to take the lock, on a database where it [outlives a transaction](BatchStore::UNLOCK).
    pub(crate) async fn take_before_begin<DB: BatchStore>(
        &self,
        connection: &mut DB::Connection,
        consumer: &str,
        cleanup: &mut Cleanup,
    ) -> sqlx::Result<()> {
        if DB::UNLOCK.is_some() {
            cleanup.unlock = DB::UNLOCK;
            self.is_held.store(with_timeout(DB::lock(connection, consumer, self.wait)).await?, Ordering::Relaxed);
        }
        Ok(())
    }
}
