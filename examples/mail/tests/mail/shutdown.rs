//! A shutdown finishes the deliveries that have begun, and no client can keep it from ending.

use std::net::TcpListener;
use std::thread;

use servers::{Cut, Database, Proxy, Service, eventually, receive_mail};
use sqlx::{Executor as _, PgPool};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::provider::{HalfSent, answer, traffic};
use crate::{LAUNCH, post, program_launched_by, wait_until};

/// The program behind a proxy, with a relay that accepts every mail.
struct Shop {
    service: Service,
    address: String,
    proxy: Proxy,
    pool: PgPool,
}

impl Shop {
    async fn start(script: &str) -> Self {
        let relay = TcpListener::bind("127.0.0.1:0").unwrap();
        let database = Database::postgres().await;
        let proxy = Proxy::start(database.direct_url()).await;
        let (service, address) = program_launched_by(script, &relay, &database);
        thread::spawn(move || {
            for stream in relay.incoming().flatten() {
                thread::spawn(move || receive_mail(&stream, drop));
            }
        });
        let mut service = service.env("DATABASE_URL", proxy.url());
        service.start_until("listening").await;
        Self { service, address, proxy, pool: PgPool::connect(database.direct_url()).await.unwrap() }
    }
}

#[tokio::test]
async fn sigterm_under_traffic_leaves_no_early_commit_without_its_letter() {
    check_each_early_commit_has_its_letter("TERM", "").await;
}

/// As after a terminal has closed, each write to the log fails.
#[tokio::test]
async fn sighup_under_traffic_leaves_no_early_commit_without_its_letter() {
    check_each_early_commit_has_its_letter("HUP", "> >(sed /listening/q) 2>&1").await;
}

async fn check_each_early_commit_has_its_letter(signal: &str, redirection: &str) {
    let Shop { mut service, address, proxy, pool } = Shop::start(&format!("{LAUNCH} {redirection}")).await;
    let insert = "INSERT INTO payments (cents) VALUES ($1)";
    proxy.rewrite(insert, &format!("{:1$}", "COMMIT", insert.len()));
    // The deliveries of the amounts -1 and -2 stall after that commit, until the gate's transaction ends.
    let stall = "
        CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(2); RETURN NEW; END';
        CREATE TRIGGER stall BEFORE INSERT ON graphile_worker._private_jobs
            FOR EACH ROW WHEN (NEW.payload->>'cents' IN ('-1', '-2')) EXECUTE FUNCTION stall()";
    pool.execute(stall).await.unwrap();
    let gate = pool.begin_with("BEGIN; SELECT pg_advisory_xact_lock(2)").await.unwrap();

    let shut_down = async {
        wait_until(&pool, "SELECT count(*) >= 10 FROM dead_letters").await;
        let late = HalfSent::start(&address, -3).await;
        let waiting = HalfSent::start(&address, -1).await.finish().await;
        let mut hung_up = HalfSent::start(&address, -2).await.finish().await;
        wait_until(&pool, "SELECT count(*) = 2 FROM processed_messages WHERE key IN ('evt_-1', 'evt_-2')").await;
        hung_up.shutdown().await.unwrap();
        answer(hung_up).await;

        service.signal(signal).await;
        eventually("the port is closed", async || TcpStream::connect(&address).await.is_err()).await;
        let refusal = answer(late.finish().await).await;
        drop(gate);
        (refusal, answer(waiting).await, service.wait().await)
    };
    let (refusal, answer, status) = tokio::select! {
        results = shut_down => results,
        never = traffic(&address, 1_000_000) => never,
        never = traffic(&address, 2_000_000) => never,
    };

    let list = async |sql: &'static str| sqlx::query_scalar::<_, String>(sql).fetch_all(&pool).await.unwrap();
    let without_letter = "
        SELECT key FROM processed_messages
        EXCEPT SELECT convert_from(body, 'UTF8')::json->>'id' FROM dead_letters WHERE needs_repair";
    let claims = list(without_letter).await;
    assert!(claims.is_empty(), "these claims have no letter: {claims:?}");
    assert!(list("SELECT key FROM processed_messages WHERE key = 'evt_-3'").await.is_empty(), "a delivery began late");
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("dead letter"), "{answer}");
    assert!(refusal.starts_with("HTTP/1.1 503"), "{refusal}");
    assert!(status.success(), "{status}");
    let jobs = list("SELECT id::text FROM graphile_worker.jobs WHERE attempts > 0").await;
    assert!(jobs.is_empty(), "these jobs were left unfinished: {jobs:?}");
}

#[tokio::test]
async fn idle_and_half_sent_connections_do_not_block_a_shutdown() {
    let mut shop = Shop::start(LAUNCH).await;
    let _silent = TcpStream::connect(&shop.address).await.unwrap();
    let mut half_a_head = TcpStream::connect(&shop.address).await.unwrap();
    half_a_head.write_all(b"POST /web").await.unwrap();
    let _kept_alive = HalfSent::start(&shop.address, 1).await.finish().await;
    let _without_a_body = HalfSent::start(&shop.address, 2).await;
    wait_until(&shop.pool, "SELECT count(*) = 1 FROM payments").await;
    shop.service.terminate().await;
}

#[tokio::test]
async fn a_delivery_that_hangs_does_not_block_a_shutdown() {
    let mut shop = Shop::start(LAUNCH).await;
    shop.proxy.cut(Cut::Silent("INSERT INTO payments"));
    let (status, ()) = tokio::join!(post(&shop.address, "evt_1", 1), async {
        eventually("the delivery hangs", async || !shop.proxy.is_waiting()).await;
        shop.service.terminate().await;
    });
    assert_eq!(status, 503);
}
