//! Fills a PostgreSQL database with constraints, on tables that no handler touches.

use std::fmt::Write as _;

use sqlx::{Connection as _, PgConnection, Postgres};

use crate::Result;
use crate::backend::Backend as _;
use crate::trial::{Constraints, Initially};

const FOREIGN_KEYS: u32 = 1500;
const FOREIGN_KEYS_PER_TABLE: u32 = 10;
/// `CHECK` constraints are the quickest to create, because they need no index and no trigger.
const CHECKS_PER_TABLE: u32 = 50;

pub(crate) async fn create(url: &str, constraints: Constraints) -> Result<()> {
    let initially = match constraints.initially {
        Initially::Immediate => "IMMEDIATE",
        Initially::Deferred => "DEFERRED",
    };
    let mut sql = String::new();
    for table in 0..FOREIGN_KEYS / FOREIGN_KEYS_PER_TABLE {
        let column =
            |index| format!("parent_{index} integer REFERENCES linked_{table} DEFERRABLE INITIALLY {initially}");
        let columns: Vec<_> = (0..FOREIGN_KEYS_PER_TABLE).map(column).collect();
        writeln!(sql, "CREATE TABLE linked_{table} (id integer PRIMARY KEY, {});", columns.join(", "))?;
    }
    for table in 0..constraints.ordinary / CHECKS_PER_TABLE {
        let check = |index| format!("CONSTRAINT checked_{table}_{index} CHECK (id <> {index})");
        let checks: Vec<_> = (0..CHECKS_PER_TABLE).map(check).collect();
        writeln!(sql, "CREATE TABLE checked_{table} (id integer, {});", checks.join(", "))?;
    }

    let mut connection = PgConnection::connect(url).await?;
    Postgres::run_sql(&mut connection, &sql).await?;
    // Autovacuum would do this on a real server. The checkpoint keeps these writes out of the measurement.
    Postgres::run_sql(&mut connection, "VACUUM ANALYZE pg_constraint, pg_trigger").await?;
    Postgres::run_sql(&mut connection, "CHECKPOINT").await?;
    Ok(connection.close().await?)
}
