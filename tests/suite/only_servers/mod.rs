//! Tests that need concurrent writers, which SQLite does not support.

mod batch_contention;
mod batch_isolation;
mod cancellation;
mod lock_waits;
mod outside_effects;
