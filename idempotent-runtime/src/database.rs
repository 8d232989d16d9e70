//! The public `Database` trait, and the boxed entry points to the pipeline.

use std::pin::Pin;

use sqlx::Pool;
use tokio::time::Instant;

use crate::claim::Claim;
use crate::outcome::Outcome;
use crate::pipeline::attempt::{Miss, Next};
use crate::pipeline::commit::Claimed;
use crate::store::guard::ConnectionGuard;
use crate::store::interface::Store;
use crate::store::schema::Schema;
use crate::store::snapshot::Snapshot;

/// A database that can store claims: [`sqlx::Postgres`], [`sqlx::MySql`] (also for MariaDB) or [`sqlx::Sqlite`].
///
/// Use it as a bound in handlers that are generic over the database. The trait is sealed.
#[diagnostic::on_unimplemented(
    message = "`idempotent-runtime` does not support `{Self}`",
    label = "not supported",
    note = "enable the `postgres`, `mysql` or `sqlite` feature of `idempotent-runtime`"
)]
pub trait Database: sqlx::Database + Dialect {}

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The pipeline's steps for one database.
///
/// Each method boxes the pipeline function of the same name. The implementations are not generic, so the steps are
/// compiled once, in this crate, and not again in every crate that has handlers.
pub trait Dialect: Store + Schema + Snapshot {
    fn acquire(pool: &Pool<Self>) -> Boxed<'_, sqlx::Result<ConnectionGuard<Self>>>;

    fn try_claim<'c>(
        guard: &'c mut ConnectionGuard<Self>,
        claims: &'c [Claim],
    ) -> Boxed<'c, Result<Claimed<'c, Self>, Miss>>;

    fn finish(claimed: Claimed<'_, Self>, commit: bool) -> Boxed<'_, sqlx::Result<Vec<Outcome<()>>>>;

    fn resolve<'a>(
        pool: &'a Pool<Self>,
        guard: ConnectionGuard<Self>,
        claims: &'a [Claim],
        miss: Miss,
        start: Instant,
    ) -> Boxed<'a, sqlx::Result<Next>>;
}

macro_rules! impl_database {
    ($feature:literal, $database:ty) => {
        #[cfg(feature = $feature)]
        impl Database for $database {}

        #[cfg(feature = $feature)]
        impl Dialect for $database {
            fn acquire(pool: &Pool<Self>) -> Boxed<'_, sqlx::Result<ConnectionGuard<Self>>> {
                Box::pin(ConnectionGuard::acquire(pool))
            }

            fn try_claim<'c>(
                guard: &'c mut ConnectionGuard<Self>,
                claims: &'c [Claim],
            ) -> Boxed<'c, Result<Claimed<'c, Self>, Miss>> {
                Box::pin(crate::pipeline::attempt::try_claim(guard, claims))
            }

            fn finish(claimed: Claimed<'_, Self>, commit: bool) -> Boxed<'_, sqlx::Result<Vec<Outcome<()>>>> {
                Box::pin(claimed.end(commit))
            }

            fn resolve<'a>(
                pool: &'a Pool<Self>,
                guard: ConnectionGuard<Self>,
                claims: &'a [Claim],
                miss: Miss,
                start: Instant,
            ) -> Boxed<'a, sqlx::Result<Next>> {
                Box::pin(crate::pipeline::attempt::resolve(pool, guard, claims, miss, start))
            }
        }
    };
}

impl_database!("postgres", sqlx::Postgres);
impl_database!("mysql", sqlx::MySql);
impl_database!("sqlite", sqlx::Sqlite);
