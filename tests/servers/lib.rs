//! Databases, servers and other helpers that the tests share.
//!
//! [`Database`] is an empty database for one test. Each test process starts a private PostgreSQL or MariaDB [`Server`]
//! on first use, which stops when the process exits. To use an existing server instead, set one of these variables to
//! an account that can create databases. The tests do not drop the databases they create.
//!
//! | variable | for example |
//! |---|---|
//! | `IDEMPOTENT_TEST_POSTGRES` | `postgres://postgres:secret@127.0.0.1:5432/postgres` |
//! | `IDEMPOTENT_TEST_MYSQL` | `mysql://root:secret@127.0.0.1:3306/mysql` |
//!
//! If `IDEMPOTENT_TEST_PGBOUNCER` is set, [`Database::postgres`] connects through PgBouncer in transaction mode.
//! `IDEMPOTENT_TEST_KAFKA` is the folder of jars from which [`Server::kafka`] starts a broker.
//!
//! [`Proxy`] sits in front of a server, counts round trips and cuts connections. [`Service`] runs an example program.
#![allow(clippy::missing_panics_doc, reason = "every function panics on failure, which fails the test")]

mod broker;
mod database;
mod fixture;
#[cfg(feature = "frozen-clock")]
mod frozen_clock;
pub mod log;
mod package;
mod port;
mod process;
mod program;
mod proxy;
mod psql;
mod server;
mod service;
mod smtp;
mod subscription;
mod wait;

pub use broker::{ACCOUNT, Broker, BrokerTest, MISSING_ACCOUNT};
pub use database::Database;
pub use fixture::PostgresFixture;
#[cfg(feature = "frozen-clock")]
pub use frozen_clock::FrozenClock;
pub use package::temporary_package;
pub use port::free_port;
pub use proxy::{Cut, Proxy};
pub use psql::{pg_dump, psql};
pub use server::Server;
pub use service::Service;
pub use smtp::receive_mail;
pub use subscription::Subscription;
pub use wait::eventually;
