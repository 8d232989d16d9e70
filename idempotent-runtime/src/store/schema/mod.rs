//! Inspects the library's tables, and runs the SQL files in `migrations/`.

pub(crate) mod interface;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "sqlite")]
mod sqlite;
pub(crate) mod tables;
pub(crate) mod watchdog;

pub(crate) use interface::Schema;
