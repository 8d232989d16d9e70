//! The tests that run on each database. The test's root defines the program, the pool and the SQL that differs.

mod deliveries;
mod jobs;
mod process;
mod provider;
pub(crate) mod shop;
mod shutdown;
