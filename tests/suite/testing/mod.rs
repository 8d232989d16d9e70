//! The runtime's `testing` module.

mod check;
mod findings;
mod stored;
