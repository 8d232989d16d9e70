//! Limits the connections that deliveries without `join` hold while they wait for a claim.
//!
//! Waiting for a lock in the database occupies a connection. Two rules limit that:
//!
//! - Single deliveries of the same message or entity try to claim it one at a time. All but one wait in memory, in arrival
//!   order.
//! - If more than half of the pool is in use, a delivery waits only briefly, returns its connection and tries again.
//!
//! Neither rule affects correctness. Only the database decides which delivery gets a claim.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash};
use std::sync::{Arc, Weak};
use std::time::Duration;

use sqlx::Pool;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout};

use super::pools::with_state;
use crate::claim::Claim;
use crate::store::interface::Store;
use crate::store::rows::PrimaryKey;
use crate::store::timeout::MAX_LOCK_WAIT;

/// The deliveries that want the same claim. The async mutex around it keeps them in order.
#[derive(Default)]
struct Queue {
    /// When the queue began waiting for the claim's current holder.
    blocked_since: Option<Instant>,
    /// The database has said that the claim was still held at or after this time.
    held_at: Option<Instant>,
}

impl Queue {
    /// Returns whether the current holder is known to have outlasted the `wait` of a delivery.
    fn has_outlasted(&self, arrival: Instant, wait: Duration) -> bool {
        let (Some(blocked_since), Some(held_at)) = (self.blocked_since, self.held_at) else { return false };
        held_at.saturating_duration_since(arrival.max(blocked_since)) > wait
    }
}

/// The queues of one pool. A queue ends with its last delivery.
#[derive(Default)]
pub(super) struct Queues(HashMap<u64, Weak<Mutex<Queue>>>);

impl Queues {
    fn get_or_create(&mut self, key: impl Hash) -> Arc<Mutex<Queue>> {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|_, queue| queue.strong_count() > 0);
            // With room for as many again, these sweeps take constant time for each delivery.
            self.0.reserve(self.0.len());
        }
        let entry = self.0.entry(self.0.hasher().hash_one(key)).or_default();
        entry.upgrade().unwrap_or_else(|| {
            let queue = Arc::default();
            *entry = Arc::downgrade(&queue);
            queue
        })
    }
}

/// The right to make the next attempt at a claim. Dropping it lets the next delivery try.
pub(super) struct Permit(OwnedMutexGuard<Queue>);

impl Permit {
    /// Waits until the earlier deliveries in the queue have got an answer or given up.
    ///
    /// They have the same `wait`, so behind one slow holder they give up before this one would. The `wait` starts again
    /// with each new holder, so the total is limited to `wait` plus the pool's `acquire_timeout`.
    ///
    /// Returns `None` after that limit, or if an earlier delivery found the claim held after this one's `wait` had passed.
    /// Otherwise every delivery in a long queue would delay the rest by one more attempt.
    pub(super) async fn take<DB: Store>(pool: &Pool<DB>, claims: &[Claim], wait: Duration) -> Option<Self> {
        let row = PrimaryKey::of_position(&claims[0]).or(PrimaryKey::of_claim(&claims[0]));
        let queue = with_state(pool, |state| state.queues.get_or_create((row, claims.len(), wait)));
        let limit = wait.saturating_add(pool.options().get_acquire_timeout());
        let arrival = Instant::now();
        let queue = timeout(limit, queue.lock_owned()).await.ok()?;
        // Calls with several messages share a queue by their first, and may be blocked by different ones.
        let is_too_late = claims.len() == 1 && queue.has_outlasted(arrival, wait);
        (!is_too_late).then_some(Self(queue))
    }

    /// Returns since when this queue has been waiting for the claim's current holder.
    pub(super) fn blocked_since(&mut self) -> Instant {
        *self.0.blocked_since.get_or_insert_with(Instant::now)
    }

    /// Returns the permit after the database has answered, so that the next delivery gets its full `wait`.
    pub(super) fn succeed(permit: &mut Option<Self>) {
        if let Some(Self(mut queue)) = permit.take() {
            *queue = Queue::default();
        }
    }

    /// Returns the permit of a delivery whose attempts, from `start` on, found the claim held.
    pub(super) fn give_up(permit: &mut Option<Self>, start: Instant) {
        if let Some(Self(mut queue)) = permit.take() {
            queue.held_at = Some(start);
        }
    }
}

/// Returns the longest lock wait that the pool can afford now.
pub(super) fn affordable_lock_wait<DB: Store>(pool: &Pool<DB>) -> Duration {
    let in_use = (pool.size() as usize).saturating_sub(pool.num_idle());
    let capacity = pool.options().get_max_connections() as usize;
    if in_use <= capacity / 2 { MAX_LOCK_WAIT } else { DB::SHORT_LOCK_WAIT }
}

#[cfg(test)]
mod tests {
    use super::{Arc, Duration, Instant, Queue, Queues};

    #[test]
    fn the_wait_counts_from_the_arrival_or_from_a_new_holder() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        // The seconds at which the queue was blocked, the claim was last seen held, and the delivery arrived.
        let table = [
            ("nobody has been blocked", None, None, 0, false),
            ("no attempt has given up yet", Some(0), None, 0, false),
            ("held for just the wait", Some(0), Some(5), 0, false),
            ("held for longer", Some(0), Some(6), 0, true),
            ("the delivery arrived later", Some(0), Some(6), 2, false),
            ("the delivery arrived after the last attempt", Some(0), Some(6), 20, false),
            ("a new holder took over", Some(4), Some(8), 0, false),
            ("the new holder is slow too", Some(4), Some(10), 0, true),
        ];
        for (situation, blocked_since, held_at, arrival, has_outlasted) in table {
            let queue = Queue { blocked_since: blocked_since.map(at), held_at: held_at.map(at) };
            assert_eq!(queue.has_outlasted(at(arrival), Duration::from_secs(5)), has_outlasted, "{situation}");
        }
    }

    #[test]
    fn only_queues_that_have_ended_are_forgotten() {
        let mut queues = Queues::default();
        let held = queues.get_or_create("held");
        for key in 0..10_000 {
            queues.get_or_create(key);
        }
        assert!(Arc::ptr_eq(&held, &queues.get_or_create("held")));
        assert!(queues.0.capacity() < 100, "{}", queues.0.capacity());
    }
}
