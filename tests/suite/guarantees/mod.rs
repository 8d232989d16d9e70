//! What holds for every handler, whatever its options, and what that assumes about sqlx.

mod atomicity;
mod consumer_names;
mod consumers;
mod duplicates;
#[cfg(unix)]
mod forked_workers;
mod keys;
mod one_effect;
mod own_rows;
mod processed_is_committed;
mod public_types;
mod sqlx_internals;
