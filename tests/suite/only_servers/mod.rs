//! Tests that need concurrent writers, which SQLite does not support.

mod cancellation;
mod lock_waits;
mod outside_effects;
