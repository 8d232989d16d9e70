//! Inspects the library's tables, and runs the SQL files in `migrations/`.

pub(crate) mod interface;
pub(crate) mod tables;
pub(crate) mod watchdog;

pub(crate) use interface::Schema;
