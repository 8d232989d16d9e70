//! Correct handlers that must compile without warnings on editions 2018, 2021 and 2024. `other_crates/main.rs` builds
//! them.

#![deny(warnings, unused)]
#![allow(dead_code, reason = "the handlers are compiled, and never run")]

/// Checks that a call's future is `Send`, given the arguments that the closure declares.
macro_rules! sends {
    (|$($name:ident: $type:ty),* $(,)?| $call:expr) => {
        const _: fn($($type),*) = |$($name),*| $crate::support::assert_send($call);
    };
}

mod captures;
mod closures;
mod control_flow;
mod fields;
mod generics;
mod inference;
mod macros;
mod names;
mod options;
mod ownership;
mod receivers;
mod spans;

mod support {
    pub use idempotent_runtime::idempotent;
    pub use sqlx::{SqlitePool, SqliteTransaction};

    pub const INSERT: &str = "INSERT INTO ledger (cents) VALUES ($1)";
    pub const NOTE: &str = "INSERT INTO notes (body) VALUES ($1)";

    #[derive(Clone, Debug, serde::Deserialize, serde::Serialize)]
    pub struct Event {
        pub id: String,
        pub account: i64,
        pub version: i64,
        pub cents: i64,
        pub memo: String,
        pub tags: Vec<String>,
        pub coupon: Option<String>,
    }

    pub fn assert_send<T: Send>(_: T) {}

    pub async fn book(tx: &mut SqliteTransaction<'_>, cents: i64) -> sqlx::Result<()> {
        sqlx::query(INSERT).bind(cents).execute(&mut **tx).await?;
        Ok(())
    }

    pub async fn note(tx: &mut SqliteTransaction<'_>, body: String) -> sqlx::Result<()> {
        sqlx::query(NOTE).bind(body).execute(&mut **tx).await?;
        Ok(())
    }
}
