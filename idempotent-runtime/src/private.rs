//! Items that the expansion of `#[idempotent]` refers to. Not public API.

pub use std::borrow::Cow;

pub use crate::__handler as handler;
pub use linkme;
#[cfg(feature = "mysql")]
pub use sqlx::MySqlPool;
#[cfg(feature = "postgres")]
pub use sqlx::PgPool;
#[cfg(feature = "sqlite")]
pub use sqlx::SqlitePool;
use sqlx::Transaction;
pub use sqlx::{Pool, Result};

pub use crate::api::deliver::{delivered, new_ones};
pub use crate::api::process::process;
pub use crate::catalog::{HANDLERS, Handler};
use crate::claim::Claim;
use crate::database::Database;
pub use crate::telemetry::delivered_each;
pub use crate::timestamp::Number;

/// Looks through an alias of `Result`.
#[diagnostic::on_unimplemented(
    message = "a handler returns a `Result`, not `{Self}`",
    label = "expected `Result<T, E>` or an alias of it"
)]
pub trait HandlerResult {
    type Ok;
    type Err;
}

impl<T, E> HandlerResult for Result<T, E> {
    type Ok = T;
    type Err = E;
}

/// What a handler may take: a transaction, or the connection in it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no transaction of sqlx",
    label = "expected a type like `PgTransaction<'_>`, or an alias of one"
)]
pub trait Tx {
    type Pool;
}

impl<DB: Database> Tx for Transaction<'_, DB> {
    type Pool = Pool<DB>;
}

macro_rules! connections {
    ($($feature:literal $database:ident $connection:ident)*) => {$(
        #[cfg(feature = $feature)]
        impl Tx for sqlx::$connection {
            type Pool = Pool<sqlx::$database>;
        }
    )*};
}
connections!("postgres" Postgres PgConnection "mysql" MySql MySqlConnection "sqlite" Sqlite SqliteConnection);

/// The claims on the messages of a batch.
pub fn claims<M>(messages: &[M], claim: impl Fn(&M) -> Claim) -> Vec<Claim> {
    let numbered = messages.iter().enumerate();
    numbered.map(|(index, message)| Claim { index: Some(index), ..claim(message) }).collect()
}
