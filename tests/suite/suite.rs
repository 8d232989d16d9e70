//! The tests that run on every database, with one folder for each subject. `tests/README.md` says where a new one goes.

mod batch;
mod errors;
mod format;
mod guarantees;
pub(crate) mod harness;
mod options;
mod tables;
mod telemetry;
mod testing;
