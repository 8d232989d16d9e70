//! The page on deploying: the tables, accounts, poolers, serverless functions and partitions.

mod default_privileges;
mod partition_access;
pub(crate) mod partitions;
mod pgbouncer;
mod same_name;
pub(crate) mod search_path;
mod serverless;

use sqlx::SqlStr;
use sqlx::migrate::{Migration, MigrationType, Migrator};

/// Returns sqlx's migrator, with one of the service's own migrations for each statement.
pub(crate) fn migrator(statements: &[&'static str]) -> Migrator {
    let migrations = (1..).zip(statements).map(|(version, sql)| {
        Migration::new(version, "own".into(), MigrationType::Simple, SqlStr::from_static(sql), false)
    });
    Migrator::with_migrations(migrations.collect())
}
