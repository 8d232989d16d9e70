//! The steps of a delivery. `api::process` runs them in order.

pub(crate) mod attempt;
pub(crate) mod commit;
pub(crate) mod errors;
mod expiry;
mod sequence;
