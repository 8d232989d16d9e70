//! Runs the consumer against PostgreSQL and a RabbitMQ broker.

use std::ops::Range;
use std::time::{Duration, Instant};

use lapin::options::{
    BasicGetOptions, BasicPublishOptions, ConfirmSelectOptions, QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::FieldTable;
use lapin::{BasicProperties, Channel, Connection, ConnectionProperties};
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
    channel: Channel,
    published: usize,
}

async fn connect(broker: &Server) -> Channel {
    let connection = Connection::connect(broker.url(), ConnectionProperties::default()).await.unwrap();
    let channel = connection.create_channel().await.unwrap();
    channel.confirm_select(ConfirmSelectOptions::default()).await.unwrap();
    channel
}

impl Setup {
    async fn new(max_attempts: u32, retry_delay: Duration) -> Self {
        let (database, broker) = tokio::join!(PostgresFixture::start(), Server::rabbitmq());
        let mut consumer = Service::new(env!("CARGO_BIN_EXE_rabbitmq"))
            .env("DATABASE_URL", database.server.url())
            .env("AMQP_URL", broker.url())
            .env("MAX_ATTEMPTS", max_attempts.to_string())
            .env("RETRY_DELAY_MS", retry_delay.as_millis().to_string());
        consumer.start_until(READY).await;
        database.execute("INSERT INTO accounts VALUES (0, 0)").await;
        let channel = connect(&broker).await;
        Self { consumer, database, broker, channel, published: 0 }
    }

    async fn publish(&mut self, payload: &str) {
        self.published += 1;
        let properties = BasicProperties::default().with_delivery_mode(2).with_app_id("shop".into());
        let options = BasicPublishOptions::default();
        let publish = self.channel.basic_publish("".into(), "credits".into(), options, payload.as_bytes(), properties);
        assert!(publish.await.unwrap().await.unwrap().is_ack());
    }

    async fn publish_credits(&mut self, ids: Range<usize>, account: i64) {
        for id in ids {
            self.publish(&format!(r#"{{"id":"credit-{id}","account":{account},"cents":1}}"#)).await;
        }
    }

    /// Counts the messages that are ready, which excludes those that a consumer holds.
    async fn length(&self, queue: &str) -> u32 {
        let passive = QueueDeclareOptions { passive: true, ..QueueDeclareOptions::durable() };
        self.channel.queue_declare(queue.into(), passive, FieldTable::default()).await.unwrap().message_count()
    }

    async fn wait_for_length(&self, queue: &str, length: u32) {
        eventually(&format!("`{queue}` has {length} messages"), async || self.length(queue).await == length).await;
    }

    async fn wait_until_drained(&self) {
        self.wait_for_length("credits", 0).await;
    }

    /// Failing messages are those in `queue`.
    async fn counts(&self, queue: &str) -> String {
        let failing = self.length(queue).await;
        let effects = self.database.number(EFFECTS).await;
        let (messages, kills) = (self.published, self.consumer.kills());
        let counts = format!("{messages} messages, {failing} failing, {kills} kills, {effects} effects");
        println!("{counts}");
        counts
    }
}

#[tokio::test]
async fn each_message_takes_effect_once_when_the_consumer_is_killed() {
    let mut setup = Setup::new(100, Duration::from_secs(1)).await;
    setup.publish_credits(1000..1001, MISSING_ACCOUNT).await;
    setup.consumer.wait_for("retrying", 1).await;
    setup.database.execute("INSERT INTO accounts VALUES (1, 0)").await;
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

    setup.database.wait_for(EFFECTS, 301).await;
    setup.wait_for_length("credits.dead", 3).await;
    setup.wait_until_drained().await;
    setup.consumer.terminate().await;
    assert_eq!(setup.counts("credits.dead").await, "364 messages, 3 failing, 20 kills, 301 effects");
}

#[tokio::test]
async fn failing_messages_back_off_and_become_dead_letters_without_blocking_good_ones() {
    let mut setup = Setup::new(3, Duration::from_millis(200)).await;
    let started = Instant::now();
    setup.publish_credits(0..1, MISSING_ACCOUNT).await;
    setup.wait_for_length("credits.dead", 1).await;
    assert!(started.elapsed() >= Duration::from_millis(600));
    assert_eq!(["retrying", "in 200ms", "in 400ms"].map(|text| setup.consumer.count(text)), [2, 1, 1]);

    // A message is not lost when its retry queue is gone.
    setup.channel.queue_delete("credits.retry.200".into(), QueueDeleteOptions::default()).await.unwrap();
    setup.publish_credits(1..2, MISSING_ACCOUNT).await;
    setup.consumer.wait_for("the retry queue is full or missing", 2).await;
    setup.database.execute("INSERT INTO accounts VALUES (1, 0)").await;
    setup.database.wait_for(EFFECTS, 1).await;
    assert_eq!(setup.counts("credits.dead").await, "2 messages, 1 failing, 0 kills, 1 effects");

    let dead_letter = setup.channel.basic_get("credits.dead".into(), BasicGetOptions::default()).await.unwrap();
    assert_eq!(dead_letter.unwrap().properties.app_id(), &Some("shop".into()));

    // More failing messages than the prefetch limit, each with a long delay.
    setup.consumer.terminate().await;
    setup.consumer = setup.consumer.env("RETRY_DELAY_MS", "300000");
    setup.consumer.start_until(READY).await;
    setup.publish_credits(100..150, MISSING_ACCOUNT + 1).await;
    setup.publish_credits(150..200, ACCOUNT).await;
    setup.database.wait_for(EFFECTS, 51).await;
    setup.consumer.terminate().await;
    assert_eq!(setup.counts("credits.retry.300000").await, "102 messages, 50 failing, 0 kills, 51 effects");
}

#[tokio::test]
async fn outages_cost_no_attempts_and_shutdown_finishes_the_work_in_flight() {
    let mut setup = Setup::new(1, Duration::from_millis(1)).await;

    let _lock = setup.database.block_writes("accounts").await;
    setup.publish_credits(0..100, ACCOUNT).await;
    setup.database.wait_for_blocked_write().await;
    setup.database.server.stop().await;
    setup.consumer.wait_for("the database is unavailable", 11).await;
    setup.database.server.restart().await;
    setup.database.wait_for(EFFECTS, 100).await;

    // The broker crashes before the messages in flight can be acknowledged.
    let lock = setup.database.block_writes("accounts").await;
    setup.publish_credits(100..200, ACCOUNT).await;
    setup.database.wait_for_blocked_write().await;
    setup.broker.kill_server().await;
    drop(lock);
    setup.broker.restart().await;
    setup.channel = connect(&setup.broker).await;
    setup.database.wait_for(EFFECTS, 200).await;
    setup.wait_until_drained().await;

    let lock = setup.database.block_writes("accounts").await;
    setup.publish_credits(200..201, ACCOUNT).await;
    setup.database.wait_for_blocked_write().await;
    setup.consumer.signal("TERM").await;
    setup.consumer.wait_for("shutdown requested", 1).await;
    drop(lock);
    assert!(setup.consumer.wait().await.success());
    assert_eq!(setup.length("credits").await, 0);
    assert_eq!(setup.counts("credits.dead").await, "201 messages, 0 failing, 0 kills, 201 effects");
}
