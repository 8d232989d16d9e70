//! A smaller `tracing::Instrument`, for code that is compiled once for each handler.

use std::pin::Pin;
use std::task::{Context, Poll};

use tracing::Span;

/// Enters `span` whenever `future` is polled.
pub(crate) fn in_span<F: Future + Unpin>(span: &Span, future: F) -> InSpan<'_, F> {
    InSpan { span, future }
}

pub(crate) struct InSpan<'s, F> {
    span: &'s Span,
    future: F,
}

impl<F: Future + Unpin> Future for InSpan<'_, F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let _entered = enter(self.span);
        Pin::new(&mut self.future).poll(context)
    }
}

/// Keeps `Span::enter`, which is always inlined, out of the generic code.
fn enter(span: &Span) -> tracing::span::Entered<'_> {
    span.enter()
}
