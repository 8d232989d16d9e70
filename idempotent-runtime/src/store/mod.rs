//! Database access: SQL, error codes and connection handling.

pub(crate) mod guard;
pub(crate) mod interface;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgres")]
mod postgres;
pub(crate) mod rows;
pub(crate) mod schema;
#[cfg_attr(not(feature = "testing"), allow(dead_code, reason = "only `testing::check` takes snapshots"))]
pub(crate) mod snapshot;
#[cfg(feature = "sqlite")]
mod sqlite;
pub(crate) mod timeout;
pub(crate) mod token;
