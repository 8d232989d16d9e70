//! Runs the consumer against PostgreSQL and a RabbitMQ broker.

mod busy;

use std::time::{Duration, Instant};

use lapin::options::{
    BasicGetOptions, BasicPublishOptions, BasicRejectOptions, ConfirmSelectOptions, QueueDeclareOptions,
    QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection, ConnectionProperties};
use servers::{ACCOUNT, Broker, BrokerTest, Cut, MISSING_ACCOUNT, PostgresFixture, Proxy, Server, Service, eventually};

struct RabbitMq {
    server: Server,
    channel: Channel,
}

async fn connect(broker: &Server) -> Channel {
    let connection = Connection::connect(broker.url(), ConnectionProperties::default()).await;
    let connection = connection.unwrap_or_else(|error| panic!("{error}. The broker's log:\n{}", broker.log()));
    let channel = connection.create_channel().await.unwrap();
    channel.confirm_select(ConfirmSelectOptions::default()).await.unwrap();
    channel
}

impl RabbitMq {
    /// Counts the messages that are ready, which excludes those that a consumer holds.
    async fn length(&self, queue: &str) -> usize {
        let passive = QueueDeclareOptions { passive: true, ..QueueDeclareOptions::durable() };
        let queue = self.channel.queue_declare(queue.into(), passive, FieldTable::default()).await.unwrap();
        queue.message_count().try_into().unwrap()
    }

    async fn replace_dead_letter_queue(&self, queue_type: Option<&str>) {
        self.channel.queue_delete("credits.dead".into(), QueueDeleteOptions::default()).await.unwrap();
        let mut arguments = FieldTable::default();
        if let Some(queue_type) = queue_type {
            arguments.insert("x-queue-type".into(), AMQPValue::LongString(queue_type.into()));
        }
        self.channel.queue_declare("credits.dead".into(), QueueDeclareOptions::durable(), arguments).await.unwrap();
    }

    /// Looks at the first dead letter and puts it back, as the management interface does.
    async fn inspect_dead_letter(&self) {
        eventually("the dead letter is in its queue", async || {
            let message = self.channel.basic_get("credits.dead".into(), BasicGetOptions::default()).await.unwrap();
            let Some(message) = message else { return false };
            message.reject(BasicRejectOptions { requeue: true }).await.unwrap()
        })
        .await;
    }
}

impl Broker for RabbitMq {
    async fn publish(&mut self, payload: &str) {
        let properties = BasicProperties::default().with_delivery_mode(2).with_app_id("shop".into());
        let options = BasicPublishOptions::default();
        let publish = self.channel.basic_publish("".into(), "credits".into(), options, payload.as_bytes(), properties);
        assert!(publish.await.unwrap().await.unwrap().is_ack());
    }

    async fn is_drained(&self) -> bool {
        self.length("credits").await == 0
    }

    async fn dead_letters(&self) -> usize {
        self.length("credits.dead").await
    }
}

async fn start(max_attempts: u32, retry_delay: Duration) -> BrokerTest<RabbitMq> {
    let (database, server) = tokio::join!(PostgresFixture::start(), Server::rabbitmq());
    let consumer = Service::new(env!("CARGO_BIN_EXE_rabbitmq"))
        .env("AMQP_URL", server.url())
        .env("MAX_ATTEMPTS", max_attempts.to_string())
        .env("RETRY_DELAY_MS", retry_delay.as_millis().to_string());
    let channel = connect(&server).await;
    BrokerTest::start(consumer, database, RabbitMq { server, channel }).await
}

#[tokio::test]
async fn each_message_takes_effect_once_when_the_consumer_is_killed() {
    let mut setup = start(100, Duration::from_secs(1)).await;
    setup.kill_repeatedly(20).await;
    assert_eq!(setup.counts().await, "364 messages, 3 failing, 20 kills, 301 effects");
}

#[tokio::test]
async fn failing_messages_back_off_and_become_dead_letters_without_blocking_good_ones() {
    let mut setup = start(3, Duration::from_millis(200)).await;
    let started = Instant::now();
    setup.publish_credits(0..1, MISSING_ACCOUNT).await;
    setup.wait_until_settled(0, 1).await;
    assert!(started.elapsed() >= Duration::from_millis(600));
    assert_eq!(["retrying", "in 200ms", "in 400ms"].map(|text| setup.consumer.count(text)), [2, 1, 1]);

    // A message is not lost when its retry queue is gone.
    setup.broker.channel.queue_delete("credits.retry.200".into(), QueueDeleteOptions::default()).await.unwrap();
    setup.publish_credits(1..2, MISSING_ACCOUNT).await;
    setup.consumer.wait_for("the retry queue is full or missing", 2).await;
    setup.create_missing_account().await;
    setup.wait_until_settled(1, 1).await;
    assert_eq!(setup.counts().await, "2 messages, 1 failing, 0 kills, 1 effects");

    let dead_letter = setup.broker.channel.basic_get("credits.dead".into(), BasicGetOptions::default()).await.unwrap();
    assert_eq!(dead_letter.unwrap().properties.app_id(), &Some("shop".into()));

    // More failing messages than the prefetch limit, each with a long delay.
    let mut setup = setup.restart_with("RETRY_DELAY_MS", "300000").await;
    setup.publish_credits(100..150, MISSING_ACCOUNT + 1).await;
    setup.publish_credits(150..200, ACCOUNT).await;
    setup.wait_until_settled(51, 0).await;
    setup.consumer.terminate().await;
    let failing = setup.broker.length("credits.retry.300000").await;
    assert_eq!(setup.counts_with_failing(failing).await, "102 messages, 50 failing, 0 kills, 51 effects");
}

#[tokio::test]
async fn outages_cost_no_attempts_and_shutdown_finishes_the_work_in_flight() {
    let mut setup = start(1, Duration::from_millis(1)).await;

    setup.stop_database_during(0..100, 11).await;
    setup.database.server.restart().await;
    setup.wait_until_settled(100, 0).await;

    // The broker crashes before the messages in flight can be acknowledged.
    let lock = setup.stall_credits(100..200).await;
    setup.broker.server.kill_server().await;
    drop(lock);
    setup.broker.server.restart().await;
    setup.broker.channel = connect(&setup.broker.server).await;
    setup.wait_until_settled(200, 0).await;

    setup.shut_down_during(200).await;
    assert_eq!(setup.counts().await, "201 messages, 0 failing, 0 kills, 201 effects");
}

/// A broker takes long to start, so these checks share one.
#[tokio::test]
async fn stalls_time_out_and_dead_letters_are_kept() {
    let mut setup = start(2, Duration::from_millis(1)).await;
    let proxy = Proxy::start(setup.broker.server.url()).await;
    setup.consumer = setup.consumer.env("AMQP_URL", proxy.url());
    let mut setup = setup.restart_with("TIMEOUT_MS", "3000").await;

    // The copy for a retry is never confirmed. The next connection stalls where it sends the dead-letter queue's type.
    proxy.cut(Cut::Silent("failed-attempts"));
    setup.publish_credits(0..1, MISSING_ACCOUNT).await;
    setup.consumer.wait_for("delivered again: timed out", 1).await;
    proxy.cut(Cut::Silent("classic"));
    setup.publish_credits(1..2, ACCOUNT).await;
    setup.consumer.wait_for("waiting for messages", 3).await;
    assert!(!proxy.is_waiting(), "the dead-letter queue has no type");
    setup.consumer = setup.consumer.env("AMQP_URL", setup.broker.server.url());
    let mut setup = setup.restart_with("TIMEOUT_MS", "20000").await;
    drop(proxy);
    setup.wait_until_settled(1, 1).await;

    for _ in 0..25 {
        setup.broker.inspect_dead_letter().await;
    }
    assert_eq!(setup.consumer.count("keeping the existing"), 0);

    // An existing queue is used as it is, with its messages.
    for queue_type in [None, Some("quorum")] {
        setup.broker.replace_dead_letter_queue(queue_type).await;
        setup.publish("not JSON").await;
        setup.wait_until_settled(1, 1).await;
        setup.consumer.terminate().await;
        setup.start_consumer().await;
        setup.publish("not JSON").await;
        setup.wait_until_settled(1, 2).await;
    }
    assert_ne!(setup.consumer.count("keeping the existing `credits.dead`"), 0);
}

#[tokio::test]
async fn a_message_that_needs_a_repair_is_kept_from_the_dead_letters_and_its_copy_does_not_run() {
    let setup = start(1, Duration::from_millis(1)).await;
    // The proxy makes the handler's statement a `COMMIT`.
    let proxy = Proxy::start(setup.database.server.url()).await;
    proxy.rewrite("UPDATE accounts", "COMMIT -- ounts");
    let mut setup = setup.restart_with("DATABASE_URL", proxy.url()).await;
    setup.publish_credits(0..1, ACCOUNT).await;
    let to_repair = "
        SELECT count(*) FROM messages_to_repair
        WHERE consumer IN (SELECT consumer FROM processed_messages) AND key = 'credit-0'";
    setup.database.wait_for(to_repair, 1).await;
    let url = setup.database.server.url().to_owned();
    setup = setup.restart_with("DATABASE_URL", &url).await;
    setup.wait_until_settled(0, 0).await;
    assert_eq!(setup.counts().await, "1 messages, 0 failing, 0 kills, 0 effects");

    // After a `ROLLBACK`, there would be no claim to stop a copy.
    setup.database.execute("DELETE FROM processed_messages").await;
    setup.publish_credits(0..2, ACCOUNT).await;
    setup.wait_until_settled(1, 1).await;
    assert_eq!(setup.counts().await, "3 messages, 1 failing, 0 kills, 1 effects");
    assert_eq!(setup.database.number(to_repair).await, 1);
}
