//! The database of an example program under test.

use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection, PgPool};

use crate::server::Server;
use crate::wait::eventually;

/// A private PostgreSQL server, with shortcuts for observing and stalling the program that uses it.
pub struct PostgresFixture {
    /// The server, which the test may stop and restart.
    pub server: Server,
    /// The test's own connections.
    pub pool: PgPool,
}

impl PostgresFixture {
    /// Starts the server.
    pub async fn start() -> Self {
        let server = Server::own_postgres().await;
        let pool = PgPool::connect(server.url()).await.expect("failed to connect");
        Self { server, pool }
    }

    /// Runs one or more statements.
    pub async fn execute(&self, sql: &'static str) {
        self.pool.execute(sql).await.expect(sql);
    }

    /// Runs a query that returns one non-negative number. `NULL` and an empty result count as zero.
    pub async fn number(&self, query: &str) -> usize {
        let sql = AssertSqlSafe(format!("SELECT coalesce(({query}), 0)::bigint"));
        let number: i64 = sqlx::query_scalar(sql).fetch_one(&self.pool).await.expect(query);
        number.try_into().expect(query)
    }

    /// Waits until `query` returns at least `minimum`.
    pub async fn wait_for(&self, query: &str, minimum: usize) {
        eventually(&format!("`{query}` reaches {minimum}"), async || self.number(query).await >= minimum).await;
    }

    /// Blocks writes to `table` until the returned connection is dropped, which stalls handlers mid-transaction.
    pub async fn block_writes(&self, table: &'static str) -> PgConnection {
        let mut connection = PgConnection::connect(self.server.url()).await.expect("failed to connect");
        let lock = AssertSqlSafe(format!("BEGIN; LOCK TABLE {table} IN SHARE MODE"));
        connection.execute(lock).await.expect("failed to lock the table");
        connection
    }

    /// Makes updates of `accounts` fail as if the disk were full, for the rows that match `condition`.
    ///
    /// `DROP TRIGGER outage ON accounts` ends that.
    pub async fn fail_updates(&self, condition: &'static str) {
        let sql = format!(
            "CREATE FUNCTION outage() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
             CREATE TRIGGER outage BEFORE UPDATE ON accounts FOR EACH ROW WHEN ({condition}) EXECUTE FUNCTION outage()"
        );
        self.pool.execute(AssertSqlSafe(sql)).await.expect("failed to create the trigger");
    }

    /// Waits until a statement is stalled by [`block_writes`](Self::block_writes).
    pub async fn wait_for_blocked_write(&self) {
        self.wait_for("SELECT count(*) FROM pg_locks WHERE locktype = 'relation' AND NOT granted", 1).await;
    }
}
