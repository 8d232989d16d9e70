//! Lets `testing::check` cancel a delivery at a chosen await.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use super::frame::CURRENT;

/// The points of a delivery from which awaits can be counted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    BeforeHandler,
    BeforeCommit,
}

struct Breakpoint {
    stage: Stage,
    awaits: u32,
    is_reached: AtomicBool,
}

tokio::task_local! {
    static BREAKPOINT: Arc<Breakpoint>;
}

/// Drops `future` this many awaits after its outermost delivery has reached `stage`. Returns `None` if that happened.
pub(crate) async fn cancel_at<F: Future>(stage: Stage, mut awaits: u32, future: F) -> Option<F::Output> {
    let breakpoint = Arc::new(Breakpoint { stage, awaits, is_reached: AtomicBool::new(false) });
    let mut future = pin!(BREAKPOINT.scope(Arc::clone(&breakpoint), future));
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Pending if breakpoint.is_reached.load(Ordering::Relaxed) => {
            awaits = awaits.saturating_sub(1);
            if awaits == 0 { Poll::Ready(None) } else { Poll::Pending }
        }
        poll => poll.map(Some),
    })
    .await
}

/// Tells [`cancel_at`] that a delivery has reached `stage`, and stops for good if it is to be cancelled right here.
pub(crate) async fn breakpoint(stage: Stage) {
    let Ok(breakpoint) = BREAKPOINT.try_with(Arc::clone) else { return };
    if stage == breakpoint.stage && CURRENT.with_borrow(Option::is_none) {
        breakpoint.is_reached.store(true, Ordering::Relaxed);
        if breakpoint.awaits == 0 {
            pending::<()>().await;
        }
    }
}
