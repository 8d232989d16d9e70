//! The program with its database, its provider and its relay.

use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;

use servers::{Database, Service, eventually, free_port, receive_mail};
use sqlx::{AssertSqlSafe, Executor as _, Row as _};

use crate::{PROGRAM, Pool, new_database};

/// Starts the program, which is `$0`, with the default action for `SIGHUP`, even if the tests run under `nohup`.
pub(crate) const LAUNCH: &str = r#"exec env --default-signal=HUP "$0""#;

/// Returns a statement from the program's first comment, by its first word.
pub(crate) fn documented(verb: &str) -> String {
    let blocks = include_str!("../../src/main.rs").split("```").filter_map(|block| block.strip_prefix("sql"));
    blocks.map(|block| block.replace("//!", "").trim().to_owned()).find(|sql| sql.starts_with(verb)).unwrap()
}

/// Returns the body of a payment. Each has its own amount, which identifies its mail.
pub(crate) fn event(cents: i64) -> String {
    format!(r#"{{"id": "evt_{cents}", "email": "ada@example.com", "cents": {cents}}}"#)
}

#[derive(Debug, PartialEq)]
pub(crate) struct Letter {
    pub(crate) id: i64,
    pub(crate) needs_repair: bool,
    pub(crate) body: String,
}

pub(crate) struct Shop {
    pub(crate) service: Service,
    pub(crate) webhook: Webhook,
    pub(crate) relay: RelayHandle,
    pub(crate) pool: Pool,
    pub(crate) database: Database,
}

impl Shop {
    /// Prepares the program without starting it.
    pub(crate) async fn new(relay: Relay) -> Self {
        Self::launched_by(LAUNCH, relay).await
    }

    /// Like [`new`](Self::new), but with another script in place of [`LAUNCH`].
    pub(crate) async fn launched_by(script: &str, relay: Relay) -> Self {
        let database = new_database().await;
        let relay = RelayHandle::start(relay);
        let (service, webhook) = instance(script, &database, &relay);
        Self { service, webhook, relay, pool: Pool::connect(database.url()).await.unwrap(), database }
    }

    pub(crate) async fn start(relay: Relay) -> Self {
        let mut shop = Self::new(relay).await;
        shop.service.start_until("listening").await;
        shop
    }

    pub(crate) async fn execute(&self, sql: &str) {
        self.pool.execute(AssertSqlSafe(sql)).await.unwrap();
    }

    /// Counts the rows of a table, which a `WHERE` clause may follow.
    pub(crate) async fn count(&self, rows: &str) -> i64 {
        sqlx::query_scalar(AssertSqlSafe(format!("SELECT count(*) FROM {rows}"))).fetch_one(&self.pool).await.unwrap()
    }

    pub(crate) async fn wait_for_count(&self, rows: &str, count: i64) {
        eventually(&format!("{rows} has {count} rows"), async || self.count(rows).await == count).await;
    }

    /// Lists the dead letters, as the program's comment does.
    pub(crate) async fn letters(&self) -> Vec<Letter> {
        let rows = sqlx::query(AssertSqlSafe(documented("SELECT"))).fetch_all(&self.pool).await.unwrap();
        rows.iter().map(|row| Letter { id: row.get(0), needs_repair: row.get(2), body: row.get(4) }).collect()
    }

    /// Deletes a dead letter, as the program's comment does.
    pub(crate) async fn delete_letter(&self, id: i64) {
        self.execute(&documented("DELETE").replace("id = 1", &format!("id = {id}"))).await;
    }

    /// Waits until no job is left, and compares the amounts of all payments and all mails.
    pub(crate) async fn assert_done(&self, payments: &[i64], mails: &[i64]) {
        self.wait_for_count("receipts", 0).await;
        let stored = sqlx::query_scalar::<_, i64>("SELECT cents FROM payments ORDER BY cents");
        assert_eq!(stored.fetch_all(&self.pool).await.unwrap(), payments);
        assert_eq!(self.relay.mails(), mails);
    }
}

/// Returns an instance of the program, which has not started yet.
pub(crate) fn instance(script: &str, database: &Database, relay: &RelayHandle) -> (Service, Webhook) {
    let address = format!("127.0.0.1:{}", free_port());
    let service = Service::new("bash")
        .arg("-c")
        .arg(script)
        .arg(PROGRAM)
        .env("DATABASE_URL", database.url())
        .env("LISTEN", &address)
        .env("SMTP_PORT", relay.port.to_string());
    (service, Webhook { address })
}

pub(crate) struct Webhook {
    pub(crate) address: String,
}

impl Webhook {
    async fn send(&self, body: &[u8]) -> reqwest::Result<reqwest::Response> {
        let url = format!("http://{}/webhook", self.address);
        reqwest::Client::builder().no_proxy().build().unwrap().post(url).body(body.to_vec()).send().await
    }

    /// Returns the text of an answer that must have the status 200.
    pub(crate) async fn answer(&self, body: impl AsRef<[u8]>) -> String {
        let response = self.send(body.as_ref()).await.unwrap();
        assert_eq!(response.status(), 200);
        response.text().await.unwrap()
    }

    /// Returns the status, or `None` if the program did not answer.
    pub(crate) async fn post(&self, body: impl AsRef<[u8]>) -> Option<u16> {
        Some(self.send(body.as_ref()).await.ok()?.status().as_u16())
    }

    pub(crate) async fn wait_until_closed(&self) {
        eventually("the port is closed", async || TcpStream::connect(&self.address).is_err()).await;
    }

    pub(crate) async fn pay(&self, cents: i64) {
        assert_eq!(self.answer(event(cents)).await, "processed");
    }
}

/// What the mail server does.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Relay {
    Accepts,
    /// Closes each connection at once.
    IsDown,
    /// Takes each mail, but does not confirm it until it is set to something else.
    Stalls,
}

pub(crate) struct RelayHandle {
    port: u16,
    behaviour: Arc<(Mutex<Relay>, Condvar)>,
    amounts: Arc<Mutex<Vec<i64>>>,
}

impl RelayHandle {
    fn start(relay: Relay) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let handle = Self { port, behaviour: Arc::new((Mutex::new(relay), Condvar::new())), amounts: Arc::default() };
        let (behaviour, amounts) = (handle.behaviour.clone(), handle.amounts.clone());
        thread::spawn(move || {
            for stream in listener.incoming().flatten().filter(|_| *behaviour.0.lock().unwrap() != Relay::IsDown) {
                let (behaviour, amounts) = (behaviour.clone(), amounts.clone());
                let accept = move |mail: String| {
                    amounts.lock().unwrap().push(mail.split(' ').nth(2).unwrap().parse().unwrap());
                    let (relay, changed) = &*behaviour;
                    drop(changed.wait_while(relay.lock().unwrap(), |relay| *relay == Relay::Stalls));
                };
                thread::spawn(move || receive_mail(&stream, accept));
            }
        });
        handle
    }

    pub(crate) fn set(&self, relay: Relay) {
        *self.behaviour.0.lock().unwrap() = relay;
        self.behaviour.1.notify_all();
    }

    /// Returns the sorted amounts in the mails that the relay has, confirmed or not.
    pub(crate) fn mails(&self) -> Vec<i64> {
        let mut amounts = self.amounts.lock().unwrap().clone();
        amounts.sort_unstable();
        amounts
    }

    pub(crate) async fn wait_for_mails(&self, count: usize) {
        eventually(&format!("the relay has {count} mails"), async || self.mails().len() >= count).await;
    }
}
