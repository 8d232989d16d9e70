//! Lets `testing::check` cancel a delivery just before or just after its handler.

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{Either, select};
use tokio::sync::Notify;

use super::frame::CURRENT;

/// Where a delivery can be cancelled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    BeforeHandler,
    BeforeCommit,
}

tokio::task_local! {
    static BREAKPOINT: (Stage, Arc<Notify>);
}

/// Drops `future` when its outermost delivery reaches `stage`. Returns `None` if that happened.
pub(crate) async fn cancel_at<F: Future>(stage: Stage, future: F) -> Option<F::Output> {
    let reached = Arc::new(Notify::new());
    let future = BREAKPOINT.scope((stage, Arc::clone(&reached)), future);
    match select(pin!(future), pin!(reached.notified())).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}

/// Stops for good if [`cancel_at`] is waiting for this stage.
pub(crate) async fn breakpoint(stage: Stage) {
    let Ok((wanted, reached)) = BREAKPOINT.try_with(Clone::clone) else { return };
    if stage == wanted && CURRENT.with_borrow(Option::is_none) {
        reached.notify_one();
        std::future::pending::<()>().await;
    }
}
