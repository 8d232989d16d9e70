//! Behaviour specific to MariaDB and MySQL.

mod altered_tables;
mod batch_sharing;
mod batch_turns;
mod batches;
mod commit;
mod dropped_joins;
mod durability;
mod error_numbers;
mod failed_savepoint;
mod full_text;
mod gap_locks;
mod hung_duplicate;
mod join_level;
mod late_replies;
mod lock_order;
mod lock_wait_setting;
mod lookups;
mod no_wait;
mod outlived;
mod paused_check;
mod purge_sessions;
mod safe_updates;
mod session_settings;
mod sqlx_internals;
mod switched_databases;
mod xa;
