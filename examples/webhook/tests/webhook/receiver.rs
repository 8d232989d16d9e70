//! Starts the receiver, and calls it as GitHub does.

use std::collections::BTreeMap;

use hmac::{Hmac, KeyInit as _, Mac as _};
use reqwest::{Client, RequestBuilder, StatusCode};
use servers::{Database, Service, eventually, free_port};
use sha2::Sha256;
use sqlx::PgPool;

const SECRET: &str = "test secret";
pub(crate) const EVENT: &str = r#"{"sender":{"login":"octocat"}}"#;
pub(crate) const INVALID_EVENT: &str = r#"{"sender":{"login":7}}"#;

pub(crate) struct Receiver {
    pub(crate) service: Service,
    pub(crate) pool: PgPool,
    address: String,
}

impl Receiver {
    pub(crate) async fn start(database: &Database, settings: &[(&str, &str)]) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let mut service = program(database).env("WEBHOOK_SECRET", SECRET).env("LISTEN", &address);
        for (name, value) in settings {
            service = service.env(name, value);
        }
        service.start_until("listening on").await;
        Self { service, pool: PgPool::connect(database.url()).await.unwrap(), address }
    }

    pub(crate) fn request(&self, id: &str, signature: &str, body: &str) -> RequestBuilder {
        Client::new()
            .post(format!("http://{}/webhook", self.address))
            .header("x-github-delivery", id)
            .header("x-hub-signature-256", signature)
            .body(body.to_owned())
    }

    pub(crate) async fn deliver(&self, id: &str, body: &str) {
        assert_eq!(status(self.request(id, &sign(body), body)).await, StatusCode::ACCEPTED);
    }

    pub(crate) async fn execute(&self, sql: &'static str) {
        sqlx::raw_sql(sql).execute(&self.pool).await.unwrap();
    }

    /// Waits until a query returns true.
    pub(crate) async fn wait_until(&self, sql: &'static str) {
        eventually(sql, async || sqlx::query_scalar(sql).fetch_one(&self.pool).await.unwrap()).await;
    }

    pub(crate) async fn wait_until_idle(&self) {
        self.wait_until(
            "SELECT NOT EXISTS (SELECT FROM inbox WHERE due_at IS NOT NULL)
                AND NOT EXISTS (SELECT FROM graphile_worker.jobs WHERE attempts < max_attempts OR locked_at IS NOT NULL)",
        )
        .await;
    }

    /// Waits until a handler is blocked by the test's lock on `activity`.
    pub(crate) async fn wait_until_blocked(&self) {
        self.wait_until("SELECT count(*) > 0 FROM pg_locks WHERE relation = 'activity'::regclass AND NOT granted")
            .await;
    }

    pub(crate) async fn activity(&self) -> BTreeMap<String, i64> {
        sqlx::query_as("SELECT login, events FROM activity").fetch_all(&self.pool).await.unwrap().into_iter().collect()
    }

    pub(crate) async fn effects(&self) -> i64 {
        self.activity().await.values().sum()
    }

    pub(crate) async fn dead_letters(&self) -> Vec<String> {
        sqlx::query_scalar("SELECT id FROM inbox WHERE due_at IS NULL ORDER BY id").fetch_all(&self.pool).await.unwrap()
    }
}

pub(crate) fn program(database: &Database) -> Service {
    Service::new(env!("CARGO_BIN_EXE_webhook")).env("DATABASE_URL", database.url())
}

pub(crate) async fn status(request: RequestBuilder) -> StatusCode {
    request.send().await.unwrap().status()
}

pub(crate) fn sign(body: &str) -> String {
    let mac = Hmac::<Sha256>::new_from_slice(SECRET.as_bytes()).unwrap().chain_update(body);
    format!("sha256={}", hex::encode(mac.finalize().into_bytes()))
}
