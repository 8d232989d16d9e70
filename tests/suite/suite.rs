//! The tests that run on every database, with one folder for each subject. `tests/README.md` says where a new one goes.

pub(crate) mod batch;
pub(crate) mod errors;
mod format;
mod guarantees;
pub(crate) mod harness;
pub(crate) mod options;
pub(crate) mod tables;
mod telemetry;
pub(crate) mod testing;
