//! Starts banks, and inspects their databases and their stream.

use async_nats::jetstream::{self, Context};
use futures_util::TryStreamExt as _;
use servers::{Database, Server, Service, eventually};
use sqlx::PgPool;

pub(crate) const OPENING_BALANCE: i64 = 100_000;

pub(crate) struct Bank {
    pub(crate) name: &'static str,
    pub(crate) service: Service,
    pub(crate) pool: PgPool,
    redrive: Service,
}

impl Bank {
    pub(crate) async fn open(name: &'static str, database: Database, nats: &Server, max_attempts: u8) -> Self {
        let program = || {
            Service::new(env!("CARGO_BIN_EXE_outbox"))
                .env("BANK", name)
                .env("DATABASE_URL", database.url())
                .env("NATS_URL", nats.url())
                .env("MAX_ATTEMPTS", max_attempts.to_string())
        };
        let mut service = program();
        service.start_until("is open").await;
        let pool = PgPool::connect(database.url()).await.unwrap();
        sqlx::query("INSERT INTO balance VALUES ($1)").bind(OPENING_BALANCE).execute(&pool).await.unwrap();
        Self { name, service, pool, redrive: program().arg("redrive") }
    }

    /// Restarts the bank with another `DATABASE_URL`.
    pub(crate) async fn reconnect(mut self, url: &str) -> Self {
        self.service.terminate().await;
        self.service = self.service.env("DATABASE_URL", url);
        self.service.start_until("is open").await;
        self
    }

    pub(crate) async fn execute(&self, sql: &'static str) {
        sqlx::raw_sql(sql).execute(&self.pool).await.unwrap();
    }

    pub(crate) async fn number(&self, sql: &'static str) -> i64 {
        sqlx::query_scalar(sql).fetch_one(&self.pool).await.unwrap()
    }

    pub(crate) async fn wait_for_number(&self, sql: &'static str, expected: i64) {
        eventually(&format!("`{sql}` returns {expected}"), async || self.number(sql).await == expected).await;
    }

    /// Waits until a handler is blocked by the test's lock on `balance`.
    pub(crate) async fn wait_until_blocked(&self) {
        let blocked = "SELECT count(*) FROM pg_locks WHERE relation = 'balance'::regclass AND NOT granted";
        eventually("a handler is blocked", async || self.number(blocked).await > 0).await;
    }

    pub(crate) async fn balance_change(&self) -> i64 {
        self.number("SELECT cents FROM balance").await - OPENING_BALANCE
    }

    /// Runs `outbox redrive`, and returns its output.
    pub(crate) async fn redrive(&mut self) -> String {
        self.redrive.start();
        assert!(self.redrive.wait().await.success());
        self.redrive.log()
    }
}

pub(crate) struct Client(Context);

impl Client {
    pub(crate) async fn connect(nats: &Server) -> Self {
        Self(jetstream::new(async_nats::connect(nats.url()).await.unwrap()))
    }

    pub(crate) async fn publish(&self, subject: &str, payload: impl Into<Vec<u8>>) {
        self.0.publish(subject.to_owned(), payload.into().into()).await.unwrap().await.unwrap();
    }

    pub(crate) async fn pay(&self, id: usize, from: &str, to: &str, cents: i64) {
        self.publish(&format!("{from}.pay"), format!(r#"{{"id":"{id}","to":"{to}","cents":{cents}}}"#)).await;
    }

    /// Counts the unacknowledged messages whose subject matches a filter.
    pub(crate) async fn count(&self, filter: &str) -> usize {
        let stream = self.0.get_stream("banks").await.unwrap();
        let subjects: Vec<_> = stream.info_with_subjects(filter).await.unwrap().try_collect().await.unwrap();
        subjects.iter().map(|(_, count)| count).sum()
    }

    /// Waits until the banks have no messages or jobs left.
    pub(crate) async fn wait_until_idle(&self, banks: &[&Bank]) {
        eventually("the banks are idle", async || {
            // A transfer moves from the stream to a job and back, so one pass could miss it.
            for _ in 0..3 {
                for bank in banks {
                    let messages = self.count(&format!("{}.*", bank.name)).await;
                    if messages > 0 || bank.number("SELECT count(*) FROM graphile_worker.jobs").await > 0 {
                        return false;
                    }
                }
            }
            true
        })
        .await;
    }
}
