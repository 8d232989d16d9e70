//! Keeps deliveries that wait for a claim from exhausting the pool.
//!
//! Waiting for a lock in the database occupies a connection. Two rules limit that:
//!
//! - Deliveries of the same message or entity take turns to claim it. All but one wait in memory, in arrival order.
//! - If more than half of the pool is in use, a delivery waits only briefly, returns its connection and tries again.
//!
//! Neither rule affects correctness. Only the database decides which delivery gets a claim.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};
use std::time::Duration;

use sqlx::Pool;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use tokio::time::{Instant, sleep, timeout};

use crate::claim::Claim;
use crate::store::interface::Store;
use crate::store::rows::PrimaryKey;
use crate::store::timeout::MAX_LOCK_WAIT;

/// The queues that have at least one delivery in them.
static QUEUES: LazyLock<Mutex<HashMap<u64, Weak<AsyncMutex<Queue>>>>> = LazyLock::new(Mutex::default);

/// The deliveries on one pool that want the same claim. The async mutex around it keeps them in order.
struct Queue {
    id: u64,
    /// When the queue began waiting for the claim's current holder.
    blocked_since: Option<Instant>,
}

impl Queue {
    fn get_or_create(id: u64) -> Arc<AsyncMutex<Self>> {
        let mut queues = QUEUES.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = queues.entry(id).or_default();
        entry.upgrade().unwrap_or_else(|| {
            let queue = Arc::new(AsyncMutex::new(Self { id, blocked_since: None }));
            *entry = Arc::downgrade(&queue);
            queue
        })
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        let mut queues = QUEUES.lock().unwrap_or_else(PoisonError::into_inner);
        // Another thread may have replaced the entry already.
        if queues.get(&self.id).is_some_and(|queue| queue.strong_count() == 0) {
            queues.remove(&self.id);
        }
    }
}

/// The right to make the next attempt at a claim. Dropping it lets the next delivery try.
pub(super) struct Turn(OwnedMutexGuard<Queue>);

impl Turn {
    /// Waits until the earlier deliveries in the queue have got an answer or given up.
    ///
    /// They have the same `wait`, so behind one slow holder they give up before this one would. The `wait` starts again
    /// with each new holder, so the total is limited to `wait` plus the pool's `acquire_timeout`. After that, this
    /// returns `None`.
    pub(super) async fn take<DB: Store>(pool: &Pool<DB>, claims: &[Claim], wait: Duration) -> Option<Self> {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

        // All clones of a pool share their options.
        let pool_id = std::ptr::from_ref(pool.options()).addr();
        let row = PrimaryKey::of_position(&claims[0]).or(PrimaryKey::of_claim(&claims[0]));
        let queue = Queue::get_or_create(HASHER.hash_one((pool_id, row, claims.len(), wait)));
        let limit = wait.saturating_add(pool.options().get_acquire_timeout());
        timeout(limit, queue.lock_owned()).await.ok().map(Self)
    }

    /// Returns since when this queue has been waiting for the claim's current holder.
    pub(super) fn blocked_since(&mut self) -> Instant {
        *self.0.blocked_since.get_or_insert_with(Instant::now)
    }

    /// Ends the turn after the database has answered, so that the next delivery gets its full `wait`.
    pub(super) fn succeed(turn: &mut Option<Self>) {
        if let Some(Self(mut queue)) = turn.take() {
            queue.blocked_since = None;
        }
    }
}

/// Returns the longest lock wait that the pool can afford now.
pub(super) fn affordable_lock_wait<DB: Store>(pool: &Pool<DB>) -> Duration {
    let in_use = (pool.size() as usize).saturating_sub(pool.num_idle());
    let capacity = pool.options().get_max_connections() as usize;
    if in_use <= capacity / 2 { MAX_LOCK_WAIT } else { DB::SHORT_LOCK_WAIT }
}

/// Pauses between two attempts. The pause grows with the time that has already passed.
pub(super) async fn back_off(elapsed: Duration) {
    sleep((Duration::from_millis(10) + elapsed / 8).min(Duration::from_millis(250))).await;
}
