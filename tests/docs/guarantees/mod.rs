//! The rules for a handler that the suite does not cover.

mod early_return;
mod rights;
