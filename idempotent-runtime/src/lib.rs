//! Runs the handler of a message once per key: the claim on the message and the handler's work commit in one sqlx
//! transaction.
//!
//! ```
//! # #[cfg(feature = "sqlite")]
//! # mod example {
//! use idempotent_runtime::{Outcome, idempotent};
//! use sqlx::{SqlitePool, SqliteTransaction};
//!
//! # pub struct CreditGranted { id: String, account: i64, cents: i64 }
//! /// Adds the credit to the account.
//! #[idempotent(key = "{event.id}")]
//! async fn grant_credit(
//!     tx: &mut SqliteTransaction<'_>,
//!     event: &CreditGranted,
//! ) -> sqlx::Result<()> {
//!     sqlx::query("UPDATE accounts SET cents = cents + ? WHERE id = ?")
//!         .bind(event.cents)
//!         .bind(event.account)
//!         .execute(&mut **tx)
//!         .await?;
//!     Ok(())
//! }
//!
//! async fn on_message(pool: &SqlitePool, event: &CreditGranted) -> sqlx::Result<()> {
//!     // Callers pass the pool where the transaction was.
//!     match grant_credit(pool, event).await? {
//!         Outcome::Processed(()) => println!("done"),
//!         _ => println!("an earlier delivery did the work"),
//!     }
//!     Ok(()) // acknowledge the message
//! }
//! # }
//! ```
//!
//! | for | use |
//! |---|---|
//! | handlers | [`#[idempotent]`](macro@idempotent), whose page has all options |
//! | without the attribute | [`deliver`](deliver()), [`replay`](replay()), [`deliver_each`], [`Claim`] |
//! | at the start | [`migrate`], [`purge_every`] |
//! | errors | [`Error`], [`Disposition::of`] |
//! | tests | [`testing::check`], [`catalog`](catalog()) |
//! | before production | the [`guide`] |
//!
//! # Features
//!
//! `postgres`, `mysql` (also for MariaDB) and `sqlite` choose the database. `replay` stores answers, `metrics` counts,
//! `testing` checks handlers. `uuid`, `chrono` and `time` make the types of those crates parts of messages, and `serde`
//! reads [`UnixSeconds`] and [`UnixMillis`].
#![forbid(unsafe_code)]
#![cfg_attr(
    not(any(feature = "postgres", feature = "mysql", feature = "sqlite")),
    expect(dead_code, reason = "each database compiles the flow")
)]
// docs.rs says of each item which feature it needs.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[doc(hidden)]
#[path = "private.rs"]
pub mod __private;
mod api;
mod catalog;
mod claim;
mod database;
mod disposition;
mod error;
pub mod guide;
mod key;
mod outcome;
mod pipeline;
mod store;
mod telemetry;
#[cfg(feature = "testing")]
pub mod testing;
mod timestamp;

pub use api::deliver::{deliver, deliver_each};
pub use api::migrate::*;
pub use api::position::position;
pub use api::purge::{purge, purge_every};
#[cfg(feature = "replay")]
pub use api::replay::replay;
pub use catalog::{Catalog, catalog};
pub use claim::Claim;
pub use database::Database;
pub use disposition::Disposition;
pub use error::Error;
pub use idempotent_macros::{KeyPart, idempotent};
pub use key::KeyPart;
pub use outcome::{Batch, Outcome};
pub use timestamp::{Timestamp, UnixMillis, UnixSeconds};

/// Compiles what the README shows.
#[cfg(all(doctest, feature = "postgres"))]
#[doc = include_str!("../../README.md")]
mod readme {}
