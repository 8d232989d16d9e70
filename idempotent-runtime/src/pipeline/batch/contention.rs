//! Keeps batches that block each other from being slower than single deliveries.
//!
//! A batch holds the locks of all its messages, so batches deadlock on rows where single deliveries would not. After
//! that has happened, a consumer's batches take turns for a while. If turns would be too slow, its messages run alone.
//! Every process finds this out by itself, and the turns are kept by a lock in the database.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sqlx::Pool;
use tokio::time::Instant;

use crate::pipeline::pools::with_state;
use crate::store::batch::{Checking, Reason};
use crate::telemetry;

/// Roughly what sharing a transaction saves each message. Taking turns must not cost more.
pub(super) const SAVING_PER_MESSAGE: Duration = Duration::from_millis(3);

/// A restriction lasts this many times as long as the attempt that caused it, so that trying again costs about 2%.
const RESTRICTION_FACTOR: u32 = 50;
const MIN_RESTRICTION: Duration = Duration::from_secs(1);
const MAX_RESTRICTION: Duration = Duration::from_secs(30);

/// The most messages between two counts of the savepoints that they have left.
const MAX_COUNT_INTERVAL: usize = 100;

/// How messages use transactions, from the least to the most restricted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    Concurrent,
    /// Shared, under the batch lock.
    InTurns,
    Alone,
}

/// What the batches of one consumer on one pool have learned about sharing.
#[derive(Clone)]
pub(crate) struct Contention {
    pub(super) consumer: &'static str,
    experience: Arc<Mutex<Experience>>,
}

struct Experience {
    /// The fastest successful run of the handler, which shows how long it takes when nothing blocks it.
    fastest: Option<Duration>,
    in_turns_until: Instant,
    alone_until: Instant,
    checking: Checking,
    /// How many messages may run before their savepoints are counted. It doubles with each count that finds none.
    count_interval: usize,
    group_size: usize,
    reported: Vec<Reason>,
}

impl Contention {
    pub(crate) fn of<DB: sqlx::Database>(pool: &Pool<DB>, consumer: &'static str) -> Self {
        let now = Instant::now();
        let experience = Experience {
            fastest: None,
            in_turns_until: now,
            alone_until: now,
            checking: Checking::AfterAll,
            count_interval: 1,
            group_size: usize::MAX,
            reported: Vec::new(),
        };
        let unrestricted = || Self { consumer, experience: Arc::new(Mutex::new(experience)) };
        with_state(pool, |state| state.contention.entry(consumer).or_insert_with(unrestricted).clone())
    }

    /// Returns what the consumer's messages may do now.
    pub(crate) fn sharing(&self) -> Sharing {
        let (experience, now) = (self.experience(), Instant::now());
        if now >= experience.in_turns_until {
            Sharing::Concurrent
        } else if now >= experience.alone_until && experience.fastest.unwrap_or_default() < SAVING_PER_MESSAGE {
            Sharing::InTurns
        } else {
            Sharing::Alone
        }
    }

    /// Returns how many messages may share a transaction now.
    pub(crate) fn group_size(&self) -> usize {
        if self.sharing() == Sharing::Alone { 1 } else { self.experience().group_size }
    }

    /// Limits the size of later groups. They keep at least two messages, since only a shared run measures it again.
    pub(super) fn set_group_size(&self, size: usize) {
        self.experience().group_size = size.max(2);
    }

    pub(super) fn count_interval(&self) -> usize {
        self.experience().count_interval
    }

    pub(super) fn count_less_often(&self) {
        let mut experience = self.experience();
        experience.count_interval = MAX_COUNT_INTERVAL.min(experience.count_interval * 2);
    }

    pub(super) fn checking(&self) -> Checking {
        self.experience().checking
    }

    /// Records that the consumer's handler does something that the check of a whole group rejects.
    pub(super) fn check_after_each(&self) {
        self.experience().checking = Checking::AfterEach;
    }

    pub(super) fn record_handler_time(&self, time: Duration) {
        let mut experience = self.experience();
        experience.fastest = Some(experience.fastest.map_or(time, |fastest| fastest.min(time)));
    }

    /// Restricts later groups, because a group of `messages` met contention after `elapsed`.
    pub(super) fn restrict(&self, sharing: Sharing, messages: u32, elapsed: Duration) {
        let mut experience = self.experience();
        // Even if this group gave up early, the one that won blocks others for its whole length.
        let cost = elapsed.max(experience.fastest.unwrap_or_default() * messages);
        let until = Instant::now() + (cost * RESTRICTION_FACTOR).clamp(MIN_RESTRICTION, MAX_RESTRICTION);
        experience.in_turns_until = experience.in_turns_until.max(until);
        if sharing == Sharing::Alone {
            experience.alone_until = experience.alone_until.max(until);
        }
    }

    /// Logs why the consumer's messages share less, unless that reason has been logged.
    pub(super) fn report(&self, reason: Reason, error: Option<&str>) {
        let mut experience = self.experience();
        if !experience.reported.contains(&reason) {
            experience.reported.push(reason);
            telemetry::log_less_sharing(self.consumer, reason.cause, reason.remedy, error);
        }
    }

    fn experience(&self) -> MutexGuard<'_, Experience> {
        self.experience.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
