//! Spans, logs and metrics.

mod purges;
mod secrets;
mod spans;
mod unfinished;
