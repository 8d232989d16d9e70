//! The state of a running handler, and which handler the thread is polling.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::claim::Claim;

thread_local! {
    pub(super) static CURRENT: RefCell<Option<Arc<Frame>>> = const { RefCell::new(None) };
}

/// A running handler.
pub(crate) struct Frame {
    /// The address of its connection, which cannot move while the handler borrows it.
    connection: usize,
    parent: Option<Arc<Frame>>,
    /// The joined deliveries that have not ended, by token. `None` until it is known which of several messages is new.
    open_joins: Mutex<BTreeMap<i64, Option<Witness>>>,
    /// How many deliveries have joined its transaction, at any depth. Only the outermost frame counts them.
    pub(super) joins: AtomicUsize,
    /// The highest number that an unfinished one of those has. See [`OpenJoin`](super::OpenJoin).
    pub(super) last_number: AtomicUsize,
}

/// A message whose row is in the transaction for as long as the work of its delivery is.
pub(crate) struct Witness {
    pub(crate) claim: Claim,
    pub(crate) token: i64,
    /// See [`Savepoint`](crate::store::interface::Savepoint).
    pub(crate) find_hidden_work: Option<String>,
}

impl Frame {
    pub(crate) fn new<C: sqlx::Connection>(connection: &C) -> Arc<Self> {
        let connection = std::ptr::from_ref(connection).addr();
        Arc::new(Self {
            connection,
            parent: CURRENT.with_borrow(Option::clone),
            open_joins: Mutex::default(),
            joins: AtomicUsize::new(0),
            last_number: AtomicUsize::new(0),
        })
    }

    /// Returns the handlers that are running in the same transaction around this one, innermost first.
    pub(super) fn enclosing(&self) -> impl Iterator<Item = &Arc<Self>> {
        let all = std::iter::successors(self.parent.as_ref(), |outer| outer.parent.as_ref());
        all.filter(|outer| outer.connection == self.connection)
    }

    pub(crate) fn open_joins(&self) -> MutexGuard<'_, BTreeMap<i64, Option<Witness>>> {
        self.open_joins.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the index for a message's errors. Inside a handler it has none, because the handler may pass the error on
/// to its own caller, who would apply the index to another list.
pub(crate) fn reported_index(index: usize) -> Option<usize> {
    CURRENT.with_borrow(Option::is_none).then_some(index)
}

/// Returns how many deliveries have joined the transaction that the current handler began.
pub(crate) fn count_joins() -> usize {
    CURRENT.with_borrow(|frame| frame.as_ref().map_or(0, |frame| frame.joins.load(Ordering::Relaxed)))
}
