//! Behaviour specific to SQLite.

mod altered_tables;
mod batch_time_limit;
mod commit;
mod connections;
mod deferred_in_batch;
mod held_guards;
mod outlived;
mod outside_effects;
// It takes the locks that SQLite uses on Unix.
#[cfg(unix)]
mod recovery;
mod reinserted_claims;
mod result_codes;
mod sqlx_internals;
