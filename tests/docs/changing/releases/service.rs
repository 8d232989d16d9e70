//! The part of the service that is the same in every release.
//!
//! A release is run as `PROGRAM URL EVENTS`. It migrates, and then gives each of the events to each of its handlers.

use idempotent_runtime::{Database, UnixSeconds};
use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, MySql, Postgres, Sqlite, Transaction};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) tenant: String,
    pub(crate) id: String,
    pub(crate) order: i64,
    pub(crate) version: i64,
    pub(crate) created: i64,
}

impl Event {
    pub(crate) fn time(&self) -> UnixSeconds {
        UnixSeconds(self.created)
    }
}

pub(crate) trait Db: Database {
    /// Stores the effect of one run of a handler.
    async fn record(tx: &mut Transaction<'_, Self>, handler: &str, event: &Event) -> sqlx::Result<()>;
}

macro_rules! databases {
    ($($database:ty),*) => {$(
        impl Db for $database {
            async fn record(tx: &mut Transaction<'_, Self>, handler: &str, event: &Event) -> sqlx::Result<()> {
                let insert = format!("INSERT INTO effects VALUES ('{handler}', '{}/{}')", event.tenant, event.id);
                sqlx::query(AssertSqlSafe(insert)).execute(&mut **tx).await.map(drop)
            }
        }
    )*};
}

databases!(Postgres, MySql, Sqlite);

/// Calls a generic function with a pool for `$url`, and with any other arguments.
macro_rules! with_pool {
    ($url:expr, $function:ident($($argument:expr),*)) => {
        match $url.split(':').next() {
            Some("postgres") => $function(&sqlx::PgPool::connect($url).await.unwrap(), $($argument),*).await,
            Some("mysql") => $function(&sqlx::MySqlPool::connect($url).await.unwrap(), $($argument),*).await,
            _ => $function(&sqlx::SqlitePool::connect($url).await.unwrap(), $($argument),*).await,
        }
    };
}

pub(crate) use with_pool;
