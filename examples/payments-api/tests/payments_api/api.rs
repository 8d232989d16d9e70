//! Starts the server and sends it requests.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};

use reqwest::header::HeaderMap;
use reqwest::{Client, RequestBuilder};
use servers::{Database, Service, eventually, free_port};
use sqlx::PgPool;

#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) url: String,
    pub(crate) pool: PgPool,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) replayed: bool,
    /// Without `date` and `idempotent-replayed`.
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
}

impl Api {
    pub(crate) async fn start(database: Database) -> (Self, Service) {
        let address = format!("127.0.0.1:{}", free_port());
        let mut service = Service::new(env!("CARGO_BIN_EXE_payments-api"))
            .env("DATABASE_URL", database.url())
            .env("LISTEN", &address);
        service.start_until("listening on").await;
        (Self { url: format!("http://{address}"), pool: PgPool::connect(database.url()).await.unwrap() }, service)
    }

    pub(crate) fn request(&self, path: &str, key: &str, body: &str) -> RequestBuilder {
        Client::new()
            .post(format!("{}/accounts/{path}", self.url))
            .header("content-type", "application/json")
            .header("idempotency-key", key.as_bytes())
            .body(body.to_owned())
    }

    pub(crate) async fn pay(&self, key: &str, body: &str) -> Response {
        send(self.request("alice/payments", key, body)).await.unwrap()
    }

    /// Sends a payment that a lock blocks, and disconnects. Returns when the server has given up on the response.
    pub(crate) async fn pay_and_disconnect(&self, key: &str, body: &str) {
        let blocked =
            "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'relation'";
        let before = self.number(blocked).await;
        let mut stream = TcpStream::connect(self.url.trim_start_matches("http://")).unwrap();
        let headers =
            format!("Content-Type: application/json\r\nContent-Length: {}\r\nIdempotency-Key: {key}", body.len());
        write!(stream, "POST /accounts/alice/payments HTTP/1.1\r\nHost: api\r\n{headers}\r\n\r\n{body}").unwrap();
        eventually("the payment is blocked", async || self.number(blocked).await > before).await;
        stream.shutdown(Shutdown::Write).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap(), 0, "the server answered");
    }

    pub(crate) async fn number(&self, sql: &'static str) -> i64 {
        sqlx::query_scalar(sql).fetch_one(&self.pool).await.unwrap()
    }

    pub(crate) async fn payments(&self) -> i64 {
        self.number("SELECT count(*) FROM payments").await
    }
}

pub(crate) async fn send(request: RequestBuilder) -> reqwest::Result<Response> {
    let response = request.send().await?;
    let mut headers = response.headers().clone();
    headers.remove("date");
    let replayed = headers.remove("idempotent-replayed").is_some();
    Ok(Response { status: response.status().as_u16(), replayed, headers, body: response.text().await? })
}
