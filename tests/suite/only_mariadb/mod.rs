//! Behaviour specific to MariaDB and MySQL.

mod batch_turns;
mod batches;
mod commit;
mod durability;
mod gap_locks;
mod safe_updates;
mod session_settings;
