//! Connects a delivery to the handler that started it.
//!
//! While a handler is being polled, its [`Frame`] is the thread's current one. A joined delivery enters itself in the
//! frame that owns its transaction, and removes itself when it has ended. An entry that is still there when the outer
//! handler returns was cancelled, or panicked, with part of its work done.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use tracing::Span;

use crate::claim::Claim;
use crate::store::interface::Owner;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Frame>>> = const { RefCell::new(None) };
}

/// A running handler.
pub(crate) struct Frame {
    /// The address of its connection, which cannot move while the handler borrows it.
    connection: usize,
    parent: Option<Arc<Frame>>,
    /// The joined deliveries that have not ended, by token. `None` until it is known which of several messages is new.
    open_joins: Mutex<BTreeMap<i64, Option<Witness>>>,
}

/// A message whose row is in the transaction for as long as the work of its delivery is.
pub(super) struct Witness {
    pub(super) claim: Claim,
    pub(super) token: i64,
    /// See [`Savepoint`](crate::store::interface::Savepoint).
    pub(super) find_hidden_work: Option<String>,
}

impl Frame {
    pub(super) fn new<C: sqlx::Connection>(connection: &C) -> Arc<Self> {
        let connection = std::ptr::from_ref(connection).addr();
        Arc::new(Self { connection, parent: CURRENT.with_borrow(Option::clone), open_joins: Mutex::default() })
    }

    pub(super) fn open_joins(&self) -> MutexGuard<'_, BTreeMap<i64, Option<Witness>>> {
        self.open_joins.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the index for a message's errors. Inside a handler it has none, because the handler may pass the error on
/// to its own caller, who would apply the index to another list.
pub(crate) fn reported_index(index: usize) -> Option<usize> {
    CURRENT.with_borrow(Option::is_none).then_some(index)
}

/// A joined delivery that has not ended.
pub(super) struct OpenJoin {
    /// The handler whose transaction it joined, or `None` if the application commits.
    owner: Option<Arc<Frame>>,
    consumer: &'static str,
    token: i64,
    has_returned: bool,
}

impl OpenJoin {
    pub(super) fn new(frame: &Frame, consumer: &'static str, token: i64) -> Self {
        let mut enclosing = std::iter::successors(frame.parent.as_ref(), |outer| outer.parent.as_ref());
        let owner = enclosing.find(|outer| outer.connection == frame.connection).cloned();
        Self { owner, consumer, token, has_returned: false }
    }

    pub(super) fn owner(&self) -> Owner {
        if self.owner.is_some() { Owner::Handler } else { Owner::Application }
    }

    /// Writes the entry in the owner's frame.
    pub(super) fn enter(&self, witness: impl FnOnce() -> Option<Witness>) {
        if let Some(owner) = &self.owner {
            owner.open_joins().insert(self.token, witness());
        }
    }

    /// Records that all of the delivery's work is in the transaction, or none of it.
    pub(super) fn settle(&self) {
        if let Some(owner) = &self.owner {
            owner.open_joins().remove(&self.token);
        }
    }

    /// Records that the caller gets a result.
    pub(super) fn close(mut self) {
        self.has_returned = true;
    }
}

impl Drop for OpenJoin {
    fn drop(&mut self) {
        if !self.has_returned && self.owner.is_none() {
            tracing::error!(
                consumer = self.consumer,
                "a joined delivery was dropped before it finished; do not commit its transaction, which may hold the \
                 claim and only part of the work"
            );
        }
    }
}

/// Polls a handler in its span and its frame.
pub(crate) struct Running<'d, F> {
    pub(crate) span: &'d Span,
    pub(crate) frame: &'d Option<Arc<Frame>>,
    pub(crate) handler: Pin<&'d mut F>,
}

impl<F: Future> Future for Running<'_, F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { span, frame, handler } = self.get_mut();
        let _entered = Entered::new(span, frame.as_ref());
        handler.as_mut().poll(context)
    }
}

/// The part of [`Running`] that need not be compiled for each handler.
struct Entered<'d> {
    _span: tracing::span::Entered<'d>,
    previous: Option<Arc<Frame>>,
}

impl<'d> Entered<'d> {
    fn new(span: &'d Span, frame: Option<&Arc<Frame>>) -> Self {
        Self { _span: span.enter(), previous: CURRENT.replace(frame.cloned()) }
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        CURRENT.set(self.previous.take());
    }
}

#[cfg(feature = "testing")]
tokio::task_local! {
    /// Set by `testing::check`, and notified by a delivery that has stopped at [`breakpoint`].
    pub(crate) static BREAKPOINT: Arc<tokio::sync::Notify>;
}

/// Stops for good if `testing::check` wants to cancel the outermost delivery between its handler and its commit.
#[cfg(feature = "testing")]
pub(super) async fn breakpoint() {
    if CURRENT.with_borrow(Option::is_none) && BREAKPOINT.try_with(|reached| reached.notify_one()).is_ok() {
        std::future::pending::<()>().await;
    }
}
