//! Runs the guide's mail program against PostgreSQL and a local SMTP stand-in.

mod busy;
mod letters;
mod provider;
mod shutdown;

use std::io::Write as _;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use servers::{Database, Service, eventually, free_port, receive_mail};
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

const GUIDE: &str = include_str!("../../../../idempotent-runtime/src/guide/services.md");

const PROGRAM: &str = include_str!("../../src/main.rs");

/// Starts the program, which is `$0`, with the default action for `SIGHUP`, even if the tests run under `nohup`.
const LAUNCH: &str = r#"exec env --default-signal=HUP "$0""#;

fn block<'a>(text: &'a str, language: &str) -> &'a str {
    text.split("```").find_map(|block| block.strip_prefix(language)).unwrap().trim_start()
}

/// Returns a statement from the program's first comment, by its first words.
fn documented(start: &str) -> String {
    let blocks = PROGRAM.split("```").filter_map(|block| block.strip_prefix("sql"));
    blocks.map(|block| block.replace("//!", "").trim().to_owned()).find(|sql| sql.starts_with(start)).unwrap()
}

/// Returns the statement that runs the dead jobs again.
fn redrive() -> AssertSqlSafe<String> {
    AssertSqlSafe(documented("SELECT id"))
}

#[test]
fn the_guide_shows_this_programs_handler() {
    let handler = block(GUIDE, "rust,no_run");
    let code = |text: &str| text.split_inclusive('\n').filter(|line| !line.starts_with("// ")).collect::<String>();
    assert!(handler.contains("async fn record_payment") && code(PROGRAM).contains(&code(handler)));
}

/// Returns the program, which has not started yet, and its address.
fn program(relay: &TcpListener, database: &Database) -> (Service, String) {
    program_launched_by(LAUNCH, relay, database)
}

/// Like [`program`], but with another script in place of [`LAUNCH`].
fn program_launched_by(script: &str, relay: &TcpListener, database: &Database) -> (Service, String) {
    let address = format!("127.0.0.1:{}", free_port());
    let service = Service::new("bash")
        .arg("-c")
        .arg(script)
        .arg(env!("CARGO_BIN_EXE_mail"))
        .env("DATABASE_URL", database.url())
        .env("LISTEN", &address)
        .env("SMTP_PORT", relay.local_addr().unwrap().port().to_string());
    (service, address)
}

/// Returns the program, its address and its database.
async fn start(relay: &TcpListener) -> (Service, String, PgPool) {
    let database = Database::postgres().await;
    let (mut service, address) = program(relay, &database);
    service.start_until("listening").await;
    (service, address, PgPool::connect(database.url()).await.unwrap())
}

fn event(id: &str, cents: i64) -> String {
    format!(r#"{{"id": "{id}", "email": "ada@example.com", "cents": {cents}}}"#)
}

async fn post(address: &str, id: &str, cents: i64) -> reqwest::StatusCode {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let request = client.post(format!("http://{address}/webhook")).header("content-type", "application/json");
    request.body(event(id, cents)).send().await.unwrap().status()
}

async fn enqueue(pool: &PgPool, mails: i32, max_attempts: i16) {
    let add_jobs = "
        SELECT graphile_worker.add_job(
            'send_receipt', json_build_object('to', 'ada@example.com', 'cents', cents), max_attempts => $2
        )
        FROM generate_series(1, $1) cents";
    sqlx::query(add_jobs).bind(mails).bind(max_attempts).execute(pool).await.unwrap();
}

async fn wait_until(pool: &PgPool, sql: &'static str) {
    eventually(sql, async || sqlx::query_scalar(sql).fetch_one(pool).await.unwrap()).await;
}

#[tokio::test]
async fn stalled_connections_time_out_and_the_backlog_drains() {
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let (mut service, _, pool) = start(&relay).await;
    // With no notifications, eight jobs for each poll would not finish before the test gives up.
    service.kill().await;
    enqueue(&pool, 1000, 25).await;
    let mut service = service.env("SMTP_TIMEOUT_MS", "10000");
    service.start_until("listening").await;

    let (sender, mails) = mpsc::channel();
    thread::spawn(move || {
        // Every slot stalls: half before the greeting, and half after it.
        let stalled: Vec<_> = relay.incoming().flatten().take(8).collect();
        for mut stream in &stalled[4..] {
            stream.write_all(b"220 ready\r\n").unwrap();
        }
        for stream in relay.incoming().flatten() {
            let sender = sender.clone();
            thread::spawn(move || receive_mail(&stream, |mail| sender.send(mail).unwrap()));
        }
    });
    service.wait_for("the SMTP relay timed out", 8).await;
    wait_until(&pool, "SELECT count(*) = 0 FROM graphile_worker.jobs").await;
    assert_eq!(mails.try_iter().count(), 1000);
}

#[tokio::test]
async fn an_invalid_timeout_is_named_in_the_error() {
    for value in ["0", "", "-1", "10s"] {
        let mut service = Service::new(env!("CARGO_BIN_EXE_mail")).env("SMTP_TIMEOUT_MS", value);
        service.start();
        assert!(!service.wait().await.success());
        assert_eq!(service.count("SMTP_TIMEOUT_MS must be a positive integer"), 1);
    }
}

#[tokio::test]
async fn a_crash_counts_as_an_attempt() {
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let (mut service, _, pool) = start(&relay).await;
    enqueue(&pool, 1, 1).await;
    wait_until(&pool, "SELECT locked_at IS NOT NULL FROM graphile_worker.jobs").await;
    service.kill().await;
    pool.execute("UPDATE graphile_worker._private_workers SET last_heartbeat_at = '2000-01-01'").await.unwrap();
    service.start_until("listening").await;
    wait_until(&pool, "SELECT locked_at IS NULL FROM graphile_worker.jobs").await;
    assert_eq!(pool.fetch_all(redrive()).await.unwrap().len(), 1, "the job is not dead");
}

#[tokio::test]
async fn each_committed_payment_gets_one_mail() {
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let (mut service, address, pool) = start(&relay).await;

    let (sender, mails) = mpsc::channel();
    let relay_is_up = Arc::new(AtomicBool::new(false));
    let is_up = relay_is_up.clone();
    thread::spawn(move || {
        for stream in relay.incoming().flatten().filter(|_| is_up.load(Ordering::SeqCst)) {
            let _ = receive_mail(&stream, |mail| sender.send(mail).unwrap());
        }
    });

    let count = async |sql: &'static str| sqlx::query_scalar::<_, i64>(sql).fetch_one(&pool).await.unwrap();
    let post = async |id: &str, cents: i64| post(&address, id, cents).await;

    // The first job has a single attempt, which it spends while the relay is down.
    pool.execute(
        "CREATE FUNCTION one_attempt() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.max_attempts = 1; RETURN NEW; END';
         CREATE TRIGGER one_attempt BEFORE INSERT ON graphile_worker._private_jobs
             FOR EACH ROW WHEN (NEW.id = 1) EXECUTE FUNCTION one_attempt();
         ALTER TABLE payments ADD UNIQUE (cents) INITIALLY DEFERRED",
    )
    .await
    .unwrap();
    assert_eq!(post("a", 1).await, 200);
    let failed = "SELECT count(*) FROM graphile_worker.jobs WHERE last_error IS NOT NULL AND locked_at IS NULL";
    eventually("the job fails", async || count(failed).await == 1).await;
    service.kill().await;
    relay_is_up.store(true, Ordering::SeqCst);
    service.start_until("listening").await;

    for (id, cents) in [("a", 1), ("b", 2), ("b", 2)] {
        assert_eq!(post(id, cents).await, 200);
    }
    // A blank id, twice, and a body that is not JSON.
    for id in ["", "", "\""] {
        assert_eq!(post(id, 3).await, 200);
    }
    assert_eq!(count("SELECT count(*) FROM dead_letters").await, 2);
    assert_eq!(service.count("dead letter: "), 3);
    service.assert_library_warned();
    assert_eq!(post("fails-at-commit", 2).await, 500);
    pool.execute(
        "CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE serialization_failure; END';
         CREATE TRIGGER conflict BEFORE INSERT ON payments EXECUTE FUNCTION conflict();
         DROP TABLE dead_letters",
    )
    .await
    .unwrap();
    assert_eq!(post("conflicts", 3).await, 503);
    assert_eq!(post("", 4).await, 500, "a dead letter that was not stored must be redelivered");

    assert_eq!(pool.fetch_all(redrive()).await.unwrap().len(), 1);
    eventually("the queue drains", async || count("SELECT count(*) FROM graphile_worker.jobs").await == 0).await;
    service.terminate().await;

    let mut mails: Vec<_> = mails.try_iter().collect();
    mails.sort();
    assert_eq!(mails, ["We received 1 cents.", "We received 2 cents."]);
    assert_eq!(count("SELECT count(*) FROM payments").await, 2);
}
