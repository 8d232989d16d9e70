//! Keeps batches that block each other from being slower than single deliveries.
//!
//! A batch holds the locks of all its messages, so batches deadlock on rows where single deliveries would not. After
//! that has happened, a consumer's batches take turns for a while. If turns would be too slow, its messages run alone.
//! Every process finds this out by itself, and the turns are kept by a lock in the database.

use std::time::Duration;

use sqlx::Pool;
use tokio::time::Instant;

use crate::pipeline::pools::with_state;

/// Roughly what sharing a transaction saves each message. Taking turns must not cost more.
pub(super) const SAVING_PER_MESSAGE: Duration = Duration::from_millis(3);

/// A restriction lasts this many times as long as the attempt that caused it, so that trying again costs about 2%.
const RESTRICTION_FACTOR: u32 = 50;
const MIN_RESTRICTION: Duration = Duration::from_secs(1);
const MAX_RESTRICTION: Duration = Duration::from_secs(10);

/// How messages use transactions, from the least to the most restricted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sharing {
    Concurrent,
    /// Shared, under the batch lock.
    InTurns,
    Alone,
}

/// The recent contention of one consumer on one pool.
pub(crate) struct Contention {
    /// The fastest successful run of the handler, which shows how long it takes when nothing blocks it.
    fastest: Duration,
    in_turns_until: Instant,
    alone_until: Instant,
}

impl Contention {
    /// Reads or changes the state of a consumer.
    pub(crate) fn with<DB: sqlx::Database, T>(
        pool: &Pool<DB>,
        consumer: &'static str,
        access: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let now = Instant::now();
        let unrestricted = Self { fastest: Duration::MAX, in_turns_until: now, alone_until: now };
        with_state(pool, |state| access(state.contention.entry(consumer).or_insert(unrestricted)))
    }

    pub(crate) fn sharing(&self) -> Sharing {
        let now = Instant::now();
        if now >= self.in_turns_until {
            Sharing::Concurrent
        } else if now >= self.alone_until && self.fastest < SAVING_PER_MESSAGE {
            Sharing::InTurns
        } else {
            Sharing::Alone
        }
    }

    /// Records an attempt that took `elapsed`, and restricts later ones to at least `needed`.
    pub(super) fn record(&mut self, fastest: Duration, elapsed: Duration, needed: Sharing) {
        self.fastest = self.fastest.min(fastest);
        let until = Instant::now() + (elapsed * RESTRICTION_FACTOR).clamp(MIN_RESTRICTION, MAX_RESTRICTION);
        if needed >= Sharing::InTurns {
            self.in_turns_until = self.in_turns_until.max(until);
        }
        if needed == Sharing::Alone {
            self.alone_until = self.alone_until.max(until);
        }
    }
}
