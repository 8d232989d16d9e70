//! The operator's connection, and the service's own table.

use anyhow::Context as _;
use sqlx::{AnyConnection, AssertSqlSafe, Connection as _, Row as _};

use super::program::Role;
use crate::harness::fixture::{code_spans, page, section};

pub(super) struct Console {
    connection: AnyConnection,
}

/// A row of `effects`. Each run of a body writes one.
#[derive(Debug)]
pub(super) struct Effect {
    pub(super) tick: i64,
    pub(super) message: usize,
    pub(super) role: Role,
    /// `applied`, `refused` or `wrong` from a body, `by hand` from the operator, or `deleted` once the service has moved
    /// an applied row to its archive.
    pub(super) state: String,
}

impl Console {
    pub(super) async fn open(database: &servers::Database) -> Self {
        sqlx::any::install_default_drivers();
        let mut console = Self { connection: AnyConnection::connect(database.url()).await.unwrap() };
        if console.is_mysql() {
            let page = page("runbook");
            let mut spans = code_spans(section(&page, "Working with the tables"));
            console.execute(spans.find(|code| code.starts_with("SET SESSION")).unwrap()).await.unwrap();
        } else if console.is_sqlite() {
            console.execute("PRAGMA synchronous = OFF").await.unwrap();
        }
        let table = "CREATE TABLE effects (tick bigint, message bigint, role varchar(10), state varchar(10))";
        console.execute(table).await.unwrap();
        console
    }

    pub(super) fn is_mysql(&self) -> bool {
        self.connection.backend_name() == "MySQL"
    }

    fn is_sqlite(&self) -> bool {
        self.connection.backend_name() == "SQLite"
    }

    pub(super) async fn execute(&mut self, sql: &str) -> anyhow::Result<()> {
        let result = sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut self.connection).await;
        result.map(drop).with_context(|| sql.to_owned())
    }

    pub(super) async fn number(&mut self, query: &str) -> anyhow::Result<Option<i64>> {
        Ok(sqlx::query_scalar(AssertSqlSafe(query)).fetch_optional(&mut self.connection).await?)
    }

    /// Returns the effects in the order in which they were written.
    pub(super) async fn effects(&mut self) -> anyhow::Result<Vec<Effect>> {
        let rows = sqlx::query("SELECT * FROM effects ORDER BY tick").fetch_all(&mut self.connection).await?;
        let effects = rows.iter().map(|row| Effect {
            tick: row.get(0),
            message: row.get::<i64, _>(1).try_into().unwrap(),
            role: if row.get::<String, _>(2) == "Outer" { Role::Outer } else { Role::Inner },
            state: row.get(3),
        });
        Ok(effects.collect())
    }

    pub(super) async fn age_claims(&mut self, days: u32) -> anyhow::Result<()> {
        let earlier = if self.is_sqlite() {
            format!("strftime('%Y-%m-%d %H:%M:%f', expires_at, '-{days} days')")
        } else {
            format!("expires_at - INTERVAL '{days}' DAY")
        };
        self.execute(&format!("UPDATE processed_messages SET expires_at = {earlier}")).await
    }

    pub(super) async fn empty_tables(&mut self) {
        let deletes = "DELETE FROM effects; DELETE FROM processed_messages; DELETE FROM processed_messages_positions";
        self.execute(deletes).await.unwrap();
    }
}
