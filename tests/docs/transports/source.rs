//! A PostgreSQL server whose changes are read from a logical replication slot.

use std::fs;
use std::process::Command;

use servers::Server;
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

pub(super) const SLOT: &str = "charges";

/// A row that was inserted into `charges`.
pub(super) struct Charge {
    pub(super) lsn: i64,
    pub(super) id: i64,
    pub(super) cents: i64,
}

pub(super) struct Transaction {
    pub(super) end_lsn: i64,
    pub(super) commit_micros: i64,
    pub(super) charges: Vec<Charge>,
}

pub(super) struct Source {
    pub(super) pool: PgPool,
    pub(super) server: Server,
}

impl Source {
    pub(super) async fn start() -> Self {
        let server = Server::own_postgres_with("-c wal_level=logical").await;
        let source = Self { pool: PgPool::connect(server.url()).await.unwrap(), server };
        source.execute("CREATE TABLE charges (id bigserial PRIMARY KEY, cents bigint NOT NULL)").await;
        source.execute(&format!("SELECT pg_create_logical_replication_slot('{SLOT}', 'test_decoding')")).await;
        source
    }

    pub(super) async fn execute(&self, sql: &str) {
        self.pool.execute(AssertSqlSafe(sql)).await.expect(sql);
    }

    /// Commits a transaction for each amount.
    pub(super) async fn charge(&self, amounts: impl IntoIterator<Item = i64>) {
        for cents in amounts {
            self.execute(&format!("INSERT INTO charges (cents) VALUES ({cents})")).await;
        }
    }

    /// Returns the transactions that have not been confirmed, in the order of their commits.
    pub(super) async fn unconfirmed(&self) -> Vec<Transaction> {
        let peek = r"
            SELECT (lsn - '0/0')::bigint,
                   (extract(epoch FROM substring(data, '^COMMIT \d+ \(at (.*)\)')::timestamptz) * 1000000)::bigint,
                   regexp_match(data, '^table public.charges: INSERT: id\S*:(\d+) cents\S*:(\d+)')::bigint[]
            FROM pg_logical_slot_peek_changes($1, NULL, NULL, 'include-timestamp', 'on')";
        let rows: Vec<(i64, Option<i64>, Option<[i64; 2]>)> =
            sqlx::query_as(peek).bind(SLOT).fetch_all(&self.pool).await.unwrap();

        let mut transactions = Vec::new();
        let mut charges = Vec::new();
        for (lsn, commit_micros, inserted) in rows {
            if let Some([id, cents]) = inserted {
                charges.push(Charge { lsn, id, cents });
            } else if let Some(commit_micros) = commit_micros {
                transactions.push(Transaction { end_lsn: lsn, commit_micros, charges: std::mem::take(&mut charges) });
            }
        }
        transactions
    }

    /// Copies the server's files, which include the slot.
    pub(super) async fn take_snapshot(&mut self) {
        self.server.stop().await;
        let mut copy = Command::new("cp");
        copy.args(["-a", "data", "snapshot"]).current_dir(self.server.directory());
        assert!(copy.status().unwrap().success());
        self.server.restart().await;
    }

    pub(super) async fn restore_snapshot(&mut self) {
        self.server.stop().await;
        let data = self.server.directory().join("data");
        fs::remove_dir_all(&data).unwrap();
        fs::rename(self.server.directory().join("snapshot"), data).unwrap();
        self.server.restart().await;
    }
}
