//! Tests that need concurrent writers or a network, which SQLite does not have.

mod batch_contention;
mod batch_isolation;
mod batch_refusals;
mod batch_repeats;
mod batch_stalls;
mod batch_time_limit;
mod cancellation;
mod claim_insert_concurrency;
pub(crate) mod commit_unknown;
mod contention;
mod cut_commits;
mod join_outages;
mod late_commits;
mod lock_waits;
mod lost_connections;
mod migration_outages;
mod outlived;
mod outside_effects;
mod purge_concurrency;
mod purge_during_call;
mod read_only_sessions;
mod reply_timeouts;
mod returned_calls;
mod round_trips;
mod session_clocks;
mod transient;
mod unfinished_requests;
