//! The state of a running handler. While a handler is being polled, its frame is the thread's current one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::claim::Claim;
use crate::store::interface::Owner;

thread_local! {
    pub(super) static CURRENT: RefCell<Option<Arc<Frame>>> = const { RefCell::new(None) };
}

/// A running handler.
#[derive(Default)]
pub(crate) struct Frame {
    /// The address of its connection, which cannot move while the handler borrows it.
    connection: usize,
    parent: Option<Arc<Frame>>,
    /// The joined deliveries that have not ended, by token. `None` until it is known which of several messages is new.
    open_joins: Mutex<BTreeMap<i64, Option<Witness>>>,
    /// How many deliveries have joined its transaction, at any depth. Only the outermost frame counts them.
    pub(super) joins: AtomicUsize,
    /// The highest number that an unfinished one of those has. See [`OpenJoin`](super::open_join::OpenJoin).
    pub(super) last_number: AtomicUsize,
    /// Who ends the transaction: `Handler` means that the library began it. Only the outermost frame knows this,
    /// and holds the two flags that follow.
    pub(crate) owner: Owner,
    /// Whether a joined handler has outlived the transaction. The handlers around it may not pass its error on.
    pub(crate) is_outlived: AtomicBool,
    /// Whether a joined delivery has had the connection closed. To those around it, that would look like an outage.
    pub(crate) is_disconnected: AtomicBool,
    /// Whether sqlx knows of the transaction. It does not if the application began it with plain SQL.
    pub(crate) is_known_to_sqlx: bool,
}

/// A message whose row is in the transaction for as long as the work of its delivery is.
pub(crate) struct Witness {
    pub(crate) claim: Claim,
    pub(crate) token: i64,
    /// See [`Savepoint`](crate::store::interface::Savepoint).
    pub(crate) find_hidden_work: Option<String>,
}

impl Frame {
    pub(crate) fn new<C: sqlx::Connection>(connection: &C, owner: Owner) -> Arc<Self> {
        Arc::new(Self {
            connection: std::ptr::from_ref(connection).addr(),
            parent: CURRENT.with_borrow(Option::clone),
            owner,
            is_known_to_sqlx: owner == Owner::Handler || connection.is_in_transaction(),
            ..Self::default()
        })
    }

    /// Returns the handlers that are running in the same transaction around this one, innermost first.
    pub(super) fn enclosing(&self) -> impl Iterator<Item = &Arc<Self>> {
        let all = std::iter::successors(self.parent.as_ref(), |outer| outer.parent.as_ref());
        all.filter(|outer| outer.connection == self.connection)
    }

    pub(crate) fn outermost(self: &Arc<Self>) -> &Arc<Self> {
        self.enclosing().last().unwrap_or(self)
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
