//! The runtime's `testing` module.

pub(crate) mod check;
mod findings;
mod stored;
