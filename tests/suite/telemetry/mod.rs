//! Spans, logs and metrics.

mod secrets;
mod spans;
pub(crate) mod unfinished;
