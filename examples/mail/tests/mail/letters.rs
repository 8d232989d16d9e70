//! A dead letter can be run again, unless it needs a repair.

use std::net::{TcpListener, TcpStream};

use servers::{Database, Proxy, Service, eventually};
use sqlx::{AssertSqlSafe, Executor as _, PgPool, Row as _};

use crate::{documented, program};

/// Has a backslash and a letter outside ASCII, which the list of letters escapes.
const EVENT: &str = r#"{"id": "é\/1", "email": "ada@example.com", "cents": 500}"#;
const REFUSE_PAYMENTS: &str = "ALTER TABLE payments ADD CONSTRAINT refuse CHECK (false) NOT VALID";
const ACCEPT_PAYMENTS: &str = "ALTER TABLE payments DROP CONSTRAINT refuse";

/// The program behind a proxy, with a relay that never answers.
struct Shop {
    service: Service,
    address: String,
    proxy: Proxy,
    pool: PgPool,
    relay: TcpListener,
}

impl Shop {
    async fn start() -> Self {
        let relay = TcpListener::bind("127.0.0.1:0").unwrap();
        let database = Database::postgres().await;
        let proxy = Proxy::start(database.direct_url()).await;
        let (service, address) = program(&relay, &database);
        let mut service = service.env("DATABASE_URL", proxy.url());
        service.start_until("listening").await;
        Self { service, address, proxy, pool: PgPool::connect(database.direct_url()).await.unwrap(), relay }
    }

    /// Restarts the program, so that it prepares its statements again.
    async fn restart(&mut self) {
        self.service.kill().await;
        self.service.start_until("listening").await;
    }

    /// Makes the handler run `statement` in place of its first one, on connections that have not prepared that yet.
    fn end_transaction_with(&self, statement: &str) {
        let insert = "INSERT INTO payments (cents) VALUES ($1)";
        self.proxy.rewrite(insert, &format!("{statement:0$}", insert.len()));
    }

    async fn answer(&self, body: &str) -> String {
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let request = client.post(format!("http://{}/webhook", self.address)).body(body.to_owned());
        request.send().await.unwrap().text().await.unwrap()
    }

    /// Returns the `needs_repair` of each letter.
    async fn marks(&self) -> Vec<bool> {
        let letters = self.pool.fetch_all(AssertSqlSafe(documented("SELECT hash"))).await.unwrap();
        letters.iter().map(|letter| letter.get("needs_repair")).collect()
    }

    async fn delete_letter(&self, body: &str) {
        let hash = sqlx::query_scalar("SELECT sha256($1)::text").bind(body.as_bytes());
        let hash: String = hash.fetch_one(&self.pool).await.unwrap();
        self.pool.execute(AssertSqlSafe(documented("DELETE").replace(r"\x…", &hash))).await.unwrap();
    }
}

#[tokio::test]
async fn a_letter_is_run_again_after_a_fix() {
    let shop = Shop::start().await;
    shop.pool.execute(REFUSE_PAYMENTS).await.unwrap();
    assert_eq!(shop.answer(EVENT).await, "dead letter");
    let body = sqlx::query_scalar("SELECT convert_from(body, 'UTF8') FROM dead_letters");
    let body: String = body.fetch_one(&shop.pool).await.unwrap();
    assert_eq!(shop.answer("\0").await, "dead letter");
    assert_eq!(shop.marks().await, [false, false]);

    shop.pool.execute(ACCEPT_PAYMENTS).await.unwrap();
    assert_eq!(shop.answer(&body).await, "processed");
    shop.delete_letter(&body).await;
    assert_eq!(shop.marks().await, [false]);
    assert_eq!(shop.answer(EVENT).await, "duplicate");
    assert_eq!(shop.pool.fetch_all("SELECT FROM payments").await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_repeated_body_gains_the_mark_of_a_repair_and_never_loses_it() {
    let mut shop = Shop::start().await;
    shop.pool.execute(REFUSE_PAYMENTS).await.unwrap();
    assert_eq!(shop.answer(EVENT).await, "dead letter");
    assert_eq!(shop.marks().await, [false]);

    shop.end_transaction_with("ROLLBACK");
    shop.restart().await;
    assert_eq!(shop.answer(EVENT).await, "dead letter");
    assert_eq!(shop.marks().await, [true]);

    shop.proxy.reset();
    shop.restart().await;
    assert_eq!(shop.answer(EVENT).await, "dead letter");
    shop.delete_letter(EVENT).await;
    assert_eq!(shop.marks().await, [true]);
}

#[tokio::test]
async fn storing_a_letter_that_needs_a_repair_outlasts_its_request_and_the_worker() {
    const FAILURE: &str = "cannot store a letter";
    let mut shop = Shop::start().await;
    shop.end_transaction_with("COMMIT");
    shop.pool.execute("ALTER TABLE dead_letters ADD CONSTRAINT refuse CHECK (false)").await.unwrap();
    // The provider hangs up, and its resend does not show the error.
    tokio::select! {
        answer = shop.answer(EVENT) => panic!("answered {answer:?} without the letter"),
        () = eventually("storing fails", async || shop.service.count(FAILURE) > 0) => {}
    }
    assert_eq!(shop.answer(EVENT).await, "duplicate");

    // The worker fails when it cannot record a job's result.
    shop.relay.set_nonblocking(true).unwrap();
    let mut connections = Vec::new();
    eventually("the handler's job is running", async || {
        connections.extend(shop.relay.accept());
        !connections.is_empty()
    })
    .await;
    shop.proxy.go_offline();
    drop(connections);
    eventually("the worker's failure ends the server", async || TcpStream::connect(&shop.address).is_err()).await;
    shop.pool.execute("ALTER TABLE dead_letters DROP CONSTRAINT refuse").await.unwrap();
    shop.proxy.go_online();
    assert!(!shop.service.wait().await.success());
    assert_eq!(shop.marks().await, [true]);
}
