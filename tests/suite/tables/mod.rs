//! `migrate` with its checks, and `purge`.

mod altered_tables;
mod default_names;
mod edits;
mod expiry_index;
mod first_starts;
mod foreign_tables;
mod migrate;
mod purge;
mod raised_retention;
mod recorded_raise;
mod renames;
mod upgrades;
