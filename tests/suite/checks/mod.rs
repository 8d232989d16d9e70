//! A case for each documented check and kind of error. The servers' error codes are in the runtime's unit tests.
//!
//! The files that are not listed here apply only to some databases, whose root modules include them.

mod consumer_names;
mod error_kinds;
mod expiry_index;
mod findings;
mod foreign_tables;
pub(crate) mod renames;
pub(crate) mod stepping;
pub(crate) mod tables;
mod upgrades;
