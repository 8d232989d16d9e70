//! Runs the consumer against PostgreSQL and a NATS server.

use std::ops::Range;
use std::time::{Duration, Instant};

use async_nats::HeaderMap;
use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::{self, Context};
use servers::{PostgresFixture, Server, Service, eventually};
use tokio::time::sleep;

const READY: &str = "waiting for messages";
const EFFECTS: &str = "SELECT sum(cents) FROM accounts";
const INVALID: [&str; 3] = ["not JSON", r#"{"account":0,"cents":1}"#, r#"{"id":" ","account":0,"cents":1}"#];
const ACCOUNT: i64 = 0;
const MISSING_ACCOUNT: i64 = 1;

struct Setup {
    consumer: Service,
    database: PostgresFixture,
    broker: Server,
    jetstream: Context,
    published: usize,
}

async fn connect(broker: &Server) -> Context {
    let mut jetstream = jetstream::new(async_nats::connect(broker.url()).await.unwrap());
    jetstream.set_timeout(Duration::from_mins(1));
    jetstream
}

impl Setup {
    async fn new(max_attempts: u32, retry_delay: Duration) -> Self {
        let (database, broker) = tokio::join!(PostgresFixture::start(), Server::nats());
        let mut consumer = Service::new(env!("CARGO_BIN_EXE_nats"))
            .env("DATABASE_URL", database.server.url())
            .env("NATS_URL", broker.url())
            .env("MAX_ATTEMPTS", max_attempts.to_string())
            .env("RETRY_DELAY_MS", retry_delay.as_millis().to_string());
        consumer.start_until(READY).await;
        database.execute("INSERT INTO accounts VALUES (0, 0)").await;
        let jetstream = connect(&broker).await;
        Self { consumer, database, broker, jetstream, published: 0 }
    }

    async fn publish(&mut self, payload: &str) {
        self.published += 1;
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Msg-Id", self.published.to_string());
        headers.insert("Origin", "shop");
        let publish = self.jetstream.publish_with_headers("credits.granted", headers, payload.to_owned().into());
        publish.await.unwrap().await.unwrap();
    }

    async fn publish_credits(&mut self, ids: Range<usize>, account: i64) {
        for id in ids {
            self.publish(&format!(r#"{{"id":"credit-{id}","account":{account},"cents":1}}"#)).await;
        }
    }

    async fn wait_until_drained(&self) {
        eventually("every message is acknowledged", async || {
            let billing: PullConsumer = self.jetstream.get_consumer_from_stream("billing", "credits").await.unwrap();
            let info = billing.cached_info();
            info.num_pending == 0 && info.num_ack_pending == 0
        })
        .await;
    }

    /// Waits for the consumer to finish. Failing messages are those that became dead letters.
    async fn counts(&self) -> String {
        self.wait_until_drained().await;
        let config = pull::Config { filter_subject: "credits.dead".to_owned(), ..pull::Config::default() };
        let dead_letters = self.jetstream.create_consumer_on_stream(config, "credits").await.unwrap();
        let failing = dead_letters.cached_info().num_pending;
        let effects = self.database.number(EFFECTS).await;
        let (messages, kills) = (self.published, self.consumer.kills());
        let counts = format!("{messages} messages, {failing} failing, {kills} kills, {effects} effects");
        println!("{counts}");
        counts
    }
}

#[tokio::test]
async fn each_message_takes_effect_once_when_the_consumer_is_killed() {
    let mut setup = Setup::new(100, Duration::from_millis(1)).await;
    setup.publish_credits(1000..1001, MISSING_ACCOUNT).await;
    setup.consumer.wait_for("retrying", 1).await;
    setup.database.execute("INSERT INTO accounts VALUES (1, 0)").await;
    setup.database.wait_for(EFFECTS, 1).await;
    for payload in INVALID {
        setup.publish(payload).await;
    }

    for round in 0..20 {
        let lock = setup.database.block_writes("accounts").await;
        let first = round * 15;
        setup.publish_credits(first..first + 15, ACCOUNT).await;
        setup.publish_credits(first..first + 3, ACCOUNT).await;
        setup.database.wait_for_blocked_write().await;
        // Even rounds kill inside the handler, and odd rounds around the commit.
        if round % 2 == 1 {
            drop(lock);
            sleep(Duration::from_millis(round as u64)).await;
        }
        setup.consumer.kill().await;
        setup.consumer.start_until(READY).await;
    }

    assert_eq!(setup.counts().await, "364 messages, 3 failing, 20 kills, 301 effects");
}

#[tokio::test]
async fn a_failing_message_backs_off_becomes_a_dead_letter_and_can_be_redriven() {
    let mut setup = Setup::new(3, Duration::from_millis(200)).await;
    let started = Instant::now();
    setup.publish_credits(0..1, MISSING_ACCOUNT).await;
    setup.wait_until_drained().await;
    assert!(started.elapsed() >= Duration::from_millis(600));
    assert_eq!(["retrying", "in 200ms", "in 400ms"].map(|text| setup.consumer.count(text)), [2, 1, 1]);

    let stream = setup.jetstream.get_stream("credits").await.unwrap();
    let dead_letter = stream.get_last_raw_message_by_subject("credits.dead").await.unwrap();
    assert!(dead_letter.headers.get("Dead-Letter-Reason").unwrap().as_str().contains("no rows"));
    assert_eq!(dead_letter.headers.get("Origin").unwrap().as_str(), "shop");
    setup.database.execute("INSERT INTO accounts VALUES (1, 0)").await;
    setup.publish(str::from_utf8(&dead_letter.payload).unwrap()).await;

    // This one is too close to the server's limit of 1 MiB for its dead letter to gain headers.
    setup.publish(&"x".repeat((1 << 20) - 50)).await;
    assert_eq!(setup.counts().await, "3 messages, 2 failing, 0 kills, 1 effects");
}

#[tokio::test]
async fn over_a_thousand_failing_messages_do_not_block_good_ones() {
    let mut setup = Setup::new(25, Duration::from_mins(5)).await;
    setup.consumer.terminate().await;

    // The program has to update a durable consumer that exists with the server's default limit.
    setup.jetstream.delete_consumer_from_stream("billing", "credits").await.unwrap();
    let config = pull::Config {
        durable_name: Some("billing".to_owned()),
        filter_subject: "credits.granted".to_owned(),
        ack_wait: Duration::from_secs(10),
        ..pull::Config::default()
    };
    let mut billing = setup.jetstream.create_consumer_on_stream(config, "credits").await.unwrap();
    assert_eq!(billing.cached_info().config.max_ack_pending, 1000);

    setup.consumer.start_until(READY).await;
    setup.publish_credits(0..1100, MISSING_ACCOUNT).await;
    setup.publish_credits(1100..1200, ACCOUNT).await;
    setup.database.wait_for(EFFECTS, 100).await;
    eventually("only the failing messages are left", async || billing.info().await.unwrap().num_ack_pending == 1100)
        .await;

    let (messages, failing) = (setup.published, billing.cached_info().num_ack_pending);
    let (kills, effects) = (setup.consumer.kills(), setup.database.number(EFFECTS).await);
    println!("{messages} messages, {failing} failing, {kills} kills, {effects} effects");
    assert_eq!((messages, failing, kills, effects), (1200, 1100, 0, 100));
}

#[tokio::test]
async fn a_read_only_database_is_an_outage_that_a_shutdown_can_interrupt() {
    let mut setup = Setup::new(1, Duration::from_millis(1)).await;
    setup.database.execute("ALTER SYSTEM SET default_transaction_read_only = on").await;
    setup.database.server.stop().await;
    setup.database.server.restart().await;
    setup.publish_credits(0..10, ACCOUNT).await;
    setup.consumer.wait_for("the database is unavailable", 3).await;
    setup.consumer.terminate().await;

    setup.database.execute("ALTER SYSTEM RESET default_transaction_read_only").await;
    setup.database.server.stop().await;
    setup.database.server.restart().await;
    setup.consumer.start_until(READY).await;
    assert_eq!(setup.counts().await, "10 messages, 0 failing, 0 kills, 10 effects");
}

#[tokio::test]
async fn outages_cost_no_attempts_and_shutdown_finishes_the_work_in_flight() {
    let mut setup = Setup::new(1, Duration::from_millis(1)).await;

    let _lock = setup.database.block_writes("accounts").await;
    setup.publish_credits(0..100, ACCOUNT).await;
    setup.database.wait_for_blocked_write().await;
    setup.database.server.stop().await;
    setup.consumer.wait_for("the database is unavailable", 2).await;
    setup.database.server.restart().await;
    setup.database.wait_for(EFFECTS, 100).await;

    // The broker crashes before the messages in flight can be acknowledged.
    let lock = setup.database.block_writes("accounts").await;
    setup.publish_credits(100..200, ACCOUNT).await;
    setup.database.wait_for_blocked_write().await;
    setup.broker.kill_server().await;
    drop(lock);
    setup.broker.restart().await;
    setup.jetstream = connect(&setup.broker).await;
    setup.database.wait_for(EFFECTS, 200).await;
    setup.wait_until_drained().await;

    let lock = setup.database.block_writes("accounts").await;
    setup.publish_credits(200..201, ACCOUNT).await;
    setup.database.wait_for_blocked_write().await;
    setup.consumer.signal("TERM").await;
    setup.consumer.wait_for("shutdown requested", 1).await;
    drop(lock);
    assert!(setup.consumer.wait().await.success());
    assert_eq!(setup.counts().await, "201 messages, 0 failing, 0 kills, 201 effects");
}
