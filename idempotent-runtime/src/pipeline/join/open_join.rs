//! Keeps track of a joined delivery until it has ended.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::frame::{Frame, Witness};
use crate::store::interface::Owner;

/// A joined delivery that has not ended.
pub(crate) struct OpenJoin {
    /// The handler whose transaction it joined, or `None` if the application commits.
    owner: Option<Arc<Frame>>,
    /// The outermost handler in the same transaction, which may be this delivery's own.
    pub(crate) outermost: Arc<Frame>,
    /// Differs from that of every other unfinished delivery in the transaction.
    number: usize,
    consumer: &'static str,
    token: i64,
    has_returned: bool,
}

impl OpenJoin {
    pub(crate) fn new(frame: &Arc<Frame>, consumer: &'static str, token: i64) -> Self {
        let owner = frame.enclosing().next().cloned();
        let outermost = Arc::clone(frame.outermost());
        outermost.joins.fetch_add(1, Ordering::Relaxed);
        let number = outermost.last_number.fetch_add(1, Ordering::Relaxed) + 1;
        Self { owner, outermost, number, consumer, token, has_returned: false }
    }

    /// Returns the name of the delivery's savepoint.
    ///
    /// Nested deliveries must never replace or end each other's savepoints. But a name is used again once it is free,
    /// because a server keeps statistics for each distinct statement, and new names would evict the application's.
    pub(crate) fn savepoint_name(&self) -> String {
        savepoint_name(self.number)
    }

    /// Returns the savepoint names of the deliveries inside this one that were dropped. Closing it makes them free.
    pub(crate) fn abandoned_names(&self) -> impl Iterator<Item = String> {
        (self.number + 1..=self.outermost.last_number.load(Ordering::Relaxed)).map(savepoint_name)
    }

    pub(crate) fn owner(&self) -> Owner {
        if self.owner.is_some() { Owner::Handler } else { Owner::Application }
    }

    /// Writes the entry in the owner's frame.
    pub(crate) fn enter(&self, witness: impl FnOnce() -> Option<Witness>) {
        if let Some(owner) = &self.owner {
            owner.open_joins().insert(self.token, witness());
        }
    }

    /// Records that all of the delivery's work is in the transaction, or none of it.
    pub(crate) fn settle(&self) {
        if let Some(owner) = &self.owner {
            owner.open_joins().remove(&self.token);
        }
    }

    /// Records that the caller gets a result.
    pub(crate) fn close(mut self) {
        self.has_returned = true;
        self.outermost.last_number.store(self.number - 1, Ordering::Relaxed);
    }
}

fn savepoint_name(number: usize) -> String {
    format!("idempotent_join_{number}")
}

impl Drop for OpenJoin {
    fn drop(&mut self) {
        if !self.has_returned && self.owner.is_none() {
            tracing::error!(
                consumer = self.consumer,
                "a joined delivery was dropped before it finished; do not commit its transaction, because the commit \
                 may fail or lose writes"
            );
        }
    }
}
