//! Makes a handler's frame the current one while it is polled.

use std::mem::DropGuard;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tracing::Span;

use super::frame::{CURRENT, Frame};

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
        let _entered = enter(span, frame.as_ref());
        handler.as_mut().poll(context)
    }
}

/// Enters the span and the frame until the result is dropped. This part of [`Running`] need not be compiled for each handler.
fn enter<'d>(span: &'d Span, frame: Option<&Arc<Frame>>) -> impl Sized + use<'d> {
    (span.enter(), DropGuard::new(CURRENT.replace(frame.cloned()), |previous| CURRENT.set(previous)))
}
