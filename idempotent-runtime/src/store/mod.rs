//! Database access: SQL, error codes and connection handling. Each database has one folder.

pub(crate) mod batch;
pub(crate) mod disconnect;
pub(crate) mod errors;
pub(crate) mod guard;
pub(crate) mod interface;
#[cfg(feature = "mysql")]
mod mysql;
pub(crate) mod on_drop;
pub(crate) mod pacing;
#[cfg(feature = "postgres")]
mod postgres;
pub(crate) mod purge;
pub(crate) mod request;
pub(crate) mod rows;
pub(crate) mod schema;
#[cfg(feature = "sqlite")]
mod sqlite;
pub(crate) mod sqlx_internals;
pub(crate) mod timeout;
pub(crate) mod token;
pub(crate) mod upsert;
