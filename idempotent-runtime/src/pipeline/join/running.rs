//! Makes a handler's frame the current one while it is polled.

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
