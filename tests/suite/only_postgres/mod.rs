//! Behaviour specific to PostgreSQL.

mod altered_tables;
mod cancelled_joins;
mod citus;
mod commit;
mod conflicts;
mod deferred_in_batch;
mod failed_join_requests;
mod large_catalog;
mod outlived;
mod padded_keys;
mod partitions;
mod pgbouncer;
mod pooler_errors;
mod pooler_outage;
mod renamed_savepoints;
mod restarted;
mod schemas;
mod server_log;
mod session_settings;
mod set_local;
mod shared_transactions;
mod skipped_schemas;
mod sqlx_internals;
mod statement_statistics;
mod subtransactions;
mod unfinished_copy;
