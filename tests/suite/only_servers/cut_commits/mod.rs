//! A connection that is cut at a `COMMIT` loses and repeats nothing.

mod consumer;
mod own_position;
mod scenarios;
