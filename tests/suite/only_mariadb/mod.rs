//! Behaviour specific to MariaDB and MySQL.

mod batches;
mod commit;
mod durability;
mod gap_locks;
mod session_settings;
