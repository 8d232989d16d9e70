//! Spans, logs and metrics.

mod secrets;
mod spans;
mod unfinished;
