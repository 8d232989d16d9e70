//! Makes an async message handler safe to call again with the same message.
//!
//! Each delivery inserts a *claim*, a row that identifies the message, and runs the handler in the same sqlx
//! transaction. The claim and the handler's writes commit together, and a redelivery finds the claim and is skipped.
//! Effects outside the transaction, such as HTTP calls, happen at least once.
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
//!     // The macro replaces the transaction parameter with a pool.
//!     match grant_credit(pool, event).await? {
//!         Outcome::Processed(()) => println!("done"),
//!         _ => println!("an earlier delivery did the work"),
//!     }
//!     Ok(()) // acknowledge the message
//! }
//! # }
//! ```
//!
//! | to | use |
//! |---|---|
//! | write a handler | [`#[idempotent]`](macro@idempotent), which documents every option |
//! | work without the attribute | [`Claim`], [`deliver`], [`replay`], [`join`], [`deliver_batch`], [`deliver_each`] |
//! | create the tables and delete expired claims | [`migrate`], [`purge_every`] |
//! | handle errors | [`Error`], [`Disposition::of`], [`dead_letter`] |
//! | test handlers | [`testing::check`], [`catalog`](catalog()) |
//! | prepare for production | the [`guide`] |
//!
//! # How a delivery works
//!
//! 1. **Begin** a transaction on a connection from the pool.
//! 2. **Claim** the message by inserting its consumer (the handler's name), sender and key. These are the table's
//!    primary key, so a concurrent delivery waits. If a committed claim exists, the outcome is [`Outcome::Duplicate`].
//! 3. **Run** the handler. If it returns `Err` or panics, the transaction rolls back, and a redelivery runs it again.
//! 4. **Commit**, and only then return [`Outcome::Processed`]. With [`join`], this step is left to the caller.
//!
//! A successful `COMMIT` is not enough for `Processed`. If the handler ignored an error that rolled the transaction
//! back, the database may still accept `COMMIT` and store nothing. So each transaction holds a *sentinel*, a cursor or
//! savepoint that disappears when the transaction ends, and the commit request uses the sentinel first. If it is gone,
//! the result is [`Error::TransactionLost`]. If the reply to the commit is lost, the result is
//! [`Error::CommitUnknown`], and a redelivery settles it.
//!
//! # Cancel safety
//!
//! A delivery on a pool may be dropped at any await. Before `COMMIT` is sent, that leaves neither the claim nor the
//! handler's writes. Afterwards, it leaves both or neither. In either case it is safe to redeliver the message. The
//! connection is rolled back or closed before the pool can reuse it.
//!
//! With [`join`], the transaction is the caller's. A caller that drops the delivery must not commit. If that caller
//! is itself a handler, the library enforces this.
//!
//! # Features
//!
//! | feature | enables |
//! |---|---|
//! | `postgres`, `mysql`, `sqlite` | that database; `mysql` includes MariaDB |
//! | `replay` | storing a handler's return value and returning it for duplicates |
//! | `metrics` | counters and histograms through the `metrics` crate |
//! | `testing` | [`testing::check`] |
//! | `json` | `serde_json::Value` in templates, `occurred_at` and `number` |
//! | `uuid` | `Uuid` as a [`KeyPart`] |
//! | `chrono`, `time`, `jiff` | that crate's dates as a [`KeyPart`], and its timestamps as a [`Timestamp`] |
//! | `serde` | `Serialize` and `Deserialize` for [`UnixSeconds`] and [`UnixMillis`] |
#![forbid(unsafe_code)]
#![cfg_attr(
    not(all(feature = "postgres", feature = "mysql", feature = "sqlite")),
    allow(dead_code, reason = "each database uses only part of the store's types")
)]
// Shows the required feature on each item.
#![cfg_attr(docsrs, feature(doc_cfg))]

// To read the code, start with the main flow in `api/process.rs`. Each layer imports only from the layers after it:
// `api`, `database`, `pipeline` (the steps), `store` (the SQL), then `claim` and the other data types.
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
mod options;
mod outcome;
mod pipeline;
mod status;
mod store;
mod telemetry;
#[cfg(feature = "testing")]
pub mod testing;
mod timestamp;
mod transient;

pub use api::batch::deliver_batch;
pub use api::deliver::deliver;
pub use api::each::deliver_each;
#[cfg(feature = "replay")]
pub use api::join::join_replay;
pub use api::join::{join, join_each};
pub use api::migrate::migrate;
#[cfg(feature = "postgres")]
pub use api::migrate::migrate_in;
pub use api::position::{position, position_of};
pub use api::purge::{purge, purge_every};
#[cfg(feature = "replay")]
pub use api::replay::{replay, replay_batch};
pub use catalog::{Catalog, catalog};
pub use claim::Claim;
pub use database::Database;
pub use disposition::{Disposition, dead_letter};
pub use error::Error;
pub use idempotent_macros::{KeyPart, idempotent};
pub use key::{KeyPart, Template};
pub use options::{Isolation, Ties};
pub use outcome::{Batch, Outcome};
pub use status::http_status;
#[cfg(feature = "json")]
pub use timestamp::{JsonExt, JsonTimestamp};
pub use timestamp::{Timestamp, UnixMillis, UnixSeconds};
pub use transient::is_transient;
