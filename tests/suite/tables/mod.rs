//! `migrate` with its checks, and `purge`.

pub(crate) mod altered_tables;
mod clock;
mod expiry_index;
mod foreign_tables;
mod migrate;
mod purge;
pub(crate) mod renames;
mod upgrades;
