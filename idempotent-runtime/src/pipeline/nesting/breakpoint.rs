//! Lets `testing::check` cancel a delivery between its handler and its commit.

use std::sync::Arc;

use super::frame::CURRENT;

tokio::task_local! {
    /// Set by `testing::check`, and notified by a delivery that has stopped at [`breakpoint`].
    pub(crate) static BREAKPOINT: Arc<tokio::sync::Notify>;
}

/// Stops for good if `testing::check` wants to cancel the outermost delivery between its handler and its commit.
pub(crate) async fn breakpoint() {
    if CURRENT.with_borrow(Option::is_none) && BREAKPOINT.try_with(|reached| reached.notify_one()).is_ok() {
        std::future::pending::<()>().await;
    }
}
