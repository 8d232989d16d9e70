//! Runs the consumer against PostgreSQL and librdkafka's mock cluster.

use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::{DefaultProducerContext, FutureProducer, FutureRecord, Producer as _};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use servers::{PostgresFixture, Service, eventually};
use sqlx::AssertSqlSafe;

const PARTITIONS: i32 = 4;
const BROKER_ID: i32 = 1;
/// Slightly more than the bytes that Kafka adds to a record in a batch of its own.
const RECORD_OVERHEAD: usize = 85;
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
const READY: &str = "waiting for records";
const CREDIT: &str = r#"{"account":"one","cents":1}"#;
const EFFECTS: &str = "SELECT sum(cents) FROM accounts";
const DEAD_LETTERS: &str = "SELECT count(*) FROM dead_letters";
const RECORDS_DONE: &str = "SELECT sum(number + 1) FROM processed_messages_positions";

struct Setup {
    database: PostgresFixture,
    producer: FutureProducer,
    cluster: MockCluster<'static, DefaultProducerContext>,
}

fn config(cluster: &MockCluster<'_, DefaultProducerContext>) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap_servers()).set("message.max.bytes", "10000000");
    config
}

impl Setup {
    async fn new() -> Self {
        Self::with_empty_topic(PostgresFixture::start().await)
    }

    fn with_empty_topic(database: PostgresFixture) -> Self {
        let cluster = MockCluster::new(1).unwrap();
        cluster.create_topic("credits", PARTITIONS, 1).unwrap();
        Self { database, producer: config(&cluster).create().unwrap(), cluster }
    }

    async fn start_consumer(&self, max_attempts: &str) -> Service {
        let mut consumer = Service::new(env!("CARGO_BIN_EXE_kafka"))
            .env("DATABASE_URL", self.database.server.url())
            .env("KAFKA_BROKERS", self.cluster.bootstrap_servers())
            .env("MAX_ATTEMPTS", max_attempts)
            .env("RETRY_DELAY_MS", "200");
        consumer.start_until(READY).await;
        consumer
    }

    async fn publish(&self, partition: i32, payload: &str) {
        let record = FutureRecord::<(), _>::to("credits").partition(partition).payload(payload);
        self.producer.send(record, Duration::ZERO).await.unwrap();
    }

    async fn publish_credits(&self, count: i32) {
        futures_util::future::join_all((0..count).map(|number| self.publish(number % PARTITIONS, CREDIT))).await;
    }

    /// The mock cluster retains 5 MiB for each partition, and these two records leave no room for a third.
    async fn publish_two_credits_and_expire_the_rest(&self, partition: i32) {
        let padding = " ".repeat((5 << 20) - 2 * (CREDIT.len() + RECORD_OVERHEAD));
        self.publish(partition, CREDIT).await;
        self.publish(partition, &format!("{CREDIT}{padding}")).await;
    }

    /// Runs the statements that the consumer's error suggests.
    async fn follow_advice(&self, consumer: &Service) {
        for statement in consumer.log().lines().filter(|line| line.starts_with("UPDATE")) {
            let result = sqlx::raw_sql(AssertSqlSafe(statement)).execute(&self.database.pool).await.unwrap();
            assert_eq!(result.rows_affected(), 1);
        }
    }

    /// Waits until the group's offset for each of the first partitions is what a lag monitor should see.
    async fn wait_for_group_offsets(&self, expected: &[Offset]) {
        let monitor: BaseConsumer = config(&self.cluster).set("group.id", "billing").create().unwrap();
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_range("credits", 0, PARTITIONS - 1);
        eventually(&format!("the group's offsets are {expected:?}"), async || {
            let committed = monitor.committed_offsets(partitions.clone(), REQUEST_TIMEOUT).unwrap();
            committed.elements().iter().zip(expected).all(|(element, offset)| element.offset() == *offset)
        })
        .await;
    }

    async fn counts(&self, kills: usize) -> String {
        let messages = self.database.number(RECORDS_DONE).await;
        let failing = self.database.number(DEAD_LETTERS).await;
        let effects = self.database.number(EFFECTS).await;
        let counts = format!("{messages} messages, {failing} failing, {kills} kills, {effects} effects");
        println!("{counts}");
        counts
    }
}

#[tokio::test]
async fn each_record_takes_effect_once_when_consumers_are_killed() {
    let setup = Setup::new().await;
    let mut consumers = [setup.start_consumer("8").await, setup.start_consumer("8").await];
    setup.publish(0, "not JSON").await;
    setup.publish(0, r#"{"account":"\u0000","cents":1}"#).await;

    for (round, consumer) in consumers.iter_mut().enumerate() {
        setup.publish_credits(1000).await;
        setup.database.wait_for(EFFECTS, round * 1000 + 100).await;
        consumer.kill().await;
        consumer.start_until(READY).await;
        setup.database.wait_for(EFFECTS, (round + 1) * 1000).await;
    }

    setup.database.wait_for(RECORDS_DONE, 2002).await;
    let kills = consumers.iter().map(Service::kills).sum();
    assert_eq!(setup.counts(kills).await, "2002 messages, 2 failing, 2 kills, 2000 effects");
}

#[tokio::test]
async fn a_failing_record_backs_off_and_its_successors_keep_their_attempts() {
    let setup = Setup::new().await;
    let mut consumer = setup.start_consumer("3").await;
    let only_known_customers = "
        CREATE TABLE customers (name text PRIMARY KEY);
        INSERT INTO customers VALUES ('one');
        ALTER TABLE accounts ADD FOREIGN KEY (name) REFERENCES customers";
    setup.database.execute(only_known_customers).await;
    consumer.wait_for("resumes at", 4).await;

    let started = Instant::now();
    tokio::join!(setup.publish(0, r#"{"account":"unknown","cents":1}"#), setup.publish_credits(40));
    setup.database.wait_for(RECORDS_DONE, 41).await;

    assert!(started.elapsed() >= Duration::from_millis(600));
    assert_eq!(["retrying", "in 200ms", "in 400ms"].map(|text| consumer.count(text)), [2, 1, 1]);
    consumer.assert_library_warned();
    assert_eq!(setup.counts(consumer.kills()).await, "41 messages, 1 failing, 0 kills, 40 effects");
}

#[tokio::test]
async fn the_consumer_shuts_down_while_the_broker_is_down() {
    let setup = Setup::new().await;
    let mut consumer = setup.start_consumer("1").await;
    setup.publish_credits(4).await;
    setup.database.wait_for(RECORDS_DONE, 4).await;
    setup.cluster.broker_down(BROKER_ID).unwrap();
    consumer.wait_for("Kafka is unavailable", 1).await;
    consumer.terminate().await;
    assert_eq!(setup.counts(consumer.kills()).await, "4 messages, 0 failing, 0 kills, 4 effects");
}

#[tokio::test]
async fn expiry_stops_the_consumer_only_if_it_missed_records() {
    let setup = Setup::new().await;
    let mut consumer = setup.start_consumer("1").await;
    for partition in [0, 1] {
        setup.publish(partition, CREDIT).await;
        setup.publish(partition, "not JSON").await;
    }
    setup.database.wait_for(RECORDS_DONE, 4).await;
    consumer.terminate().await;

    // Partition 0 ends in a dead letter. So does 1, but its position is behind. Partition 2 has no position.
    setup.database.execute("UPDATE processed_messages_positions SET number = 0 WHERE entity = 'credits/1'").await;
    setup.publish(2, "expires before the partition is first read").await;
    for partition in [0, 1, 2] {
        setup.publish_two_credits_and_expire_the_rest(partition).await;
    }
    consumer.start();
    consumer.wait_for(": processed", 8).await;
    consumer.terminate().await;

    setup.publish(0, CREDIT).await;
    setup.publish_two_credits_and_expire_the_rest(0).await;
    consumer.start();
    assert!(!consumer.wait().await.success());
    assert_eq!(consumer.count("a stored offset is out of range"), 1);
    assert_eq!(setup.counts(consumer.kills()).await, "11 messages, 2 failing, 0 kills, 8 effects");

    assert_eq!(consumer.count("partition 0 of `credits`: offsets 4 to 4 expired unread"), 1);
    setup.follow_advice(&consumer).await;
    consumer.start();
    setup.database.wait_for(RECORDS_DONE, 14).await;
    assert_eq!(setup.database.number(EFFECTS).await, 10);
}

#[tokio::test]
async fn outages_cost_no_attempts_and_shutdown_finishes_the_batch() {
    let mut setup = Setup::new().await;
    let mut consumer = setup.start_consumer("1").await;

    let _lock = setup.database.block_writes("accounts").await;
    setup.publish_credits(100).await;
    setup.database.wait_for_blocked_write().await;
    setup.database.server.stop().await;
    consumer.wait_for("the database is unavailable", 2).await;
    setup.database.server.restart().await;
    setup.database.wait_for(RECORDS_DONE, 100).await;

    setup.cluster.broker_down(BROKER_ID).unwrap();
    consumer.wait_for("Kafka is unavailable", 1).await;
    setup.cluster.broker_up(BROKER_ID).unwrap();
    // Child processes inherit the mock's sockets, so the old producer never saw its connection close.
    setup.producer = config(&setup.cluster).create().unwrap();
    setup.publish_credits(100).await;
    setup.database.wait_for(RECORDS_DONE, 200).await;

    let lock = setup.database.block_writes("accounts").await;
    setup.publish_credits(1).await;
    setup.database.wait_for_blocked_write().await;
    consumer.shut_down_while_blocked("TERM", lock).await;
    assert_eq!(setup.counts(consumer.kills()).await, "201 messages, 0 failing, 0 kills, 201 effects");
}

#[tokio::test]
async fn the_advice_for_a_truncated_log_doubles_nothing() {
    let setup = Setup::new().await;
    let mut consumer = setup.start_consumer("1").await;
    setup.publish_credits(12).await;
    setup.database.wait_for(RECORDS_DONE, 12).await;
    consumer.terminate().await;

    // Partitions 2 and 3 lose their last record.
    let setup = Setup::with_empty_topic(setup.database);
    setup.database.execute("DELETE FROM topic_ids").await;
    setup.publish_credits(10).await;
    let mut consumer = setup.start_consumer("1").await;
    assert!(!consumer.wait().await.success());
    let reports = [0, 1, 2, 3].map(|number| consumer.count(&format!("partition {number} of `credits` was truncated")));
    assert_eq!(reports, [0, 0, 1, 1]);

    setup.follow_advice(&consumer).await;
    setup.publish_credits(4).await;
    consumer.start();
    setup.database.wait_for(RECORDS_DONE, 14).await;
    assert_eq!(setup.database.number(EFFECTS).await, 16);
}

#[tokio::test]
async fn expired_transaction_markers_do_not_stop_the_consumer() {
    let mut setup = Setup::new().await;
    let mut consumer = setup.start_consumer("1").await;
    setup.producer = config(&setup.cluster).set("transactional.id", "shop").create().unwrap();
    setup.producer.init_transactions(REQUEST_TIMEOUT).unwrap();
    setup.producer.begin_transaction().unwrap();
    setup.publish_credits(2).await;
    setup.producer.commit_transaction(REQUEST_TIMEOUT).unwrap();
    setup.database.wait_for(RECORDS_DONE, 4).await;
    consumer.terminate().await;
    setup.wait_for_group_offsets(&[Offset::Offset(2), Offset::Offset(2)]).await;

    setup.producer = config(&setup.cluster).create().unwrap();
    for partition in [0, 1] {
        setup.publish_two_credits_and_expire_the_rest(partition).await;
    }
    consumer.start();
    consumer.wait_for(": processed", 6).await;
    assert_eq!(setup.counts(consumer.kills()).await, "8 messages, 0 failing, 0 kills, 6 effects");
}

#[tokio::test]
async fn tombstones_are_skipped_and_offsets_stop_at_an_unfinished_record() {
    let setup = Setup::new().await;
    let mut consumer = setup.start_consumer("1").await;
    setup.database.fail_updates("true").await;
    setup.publish(0, CREDIT).await;
    setup.publish(0, "").await; // Malformed, and not a tombstone.
    let tombstone = FutureRecord::<_, ()>::to("credits").partition(0).key("one");
    setup.producer.send(tombstone, Duration::ZERO).await.unwrap();
    setup.database.wait_for(RECORDS_DONE, 3).await;

    tokio::join!(biased; setup.publish(0, CREDIT), setup.publish(0, "not JSON"));
    consumer.wait_for("the database is unavailable", 2).await;
    setup.wait_for_group_offsets(&[Offset::Offset(3)]).await;
    assert_eq!(setup.counts(consumer.kills()).await, "3 messages, 1 failing, 0 kills, 1 effects");

    setup.database.execute("DROP TRIGGER outage ON accounts").await;
    setup.wait_for_group_offsets(&[Offset::Offset(5)]).await;
    assert_eq!(setup.counts(consumer.kills()).await, "5 messages, 2 failing, 0 kills, 2 effects");
}

#[tokio::test]
async fn every_compression_format_is_read() {
    let mut setup = Setup::new().await;
    let mut consumer = setup.start_consumer("1").await;
    for format in ["gzip", "snappy", "lz4", "zstd"] {
        setup.producer = config(&setup.cluster).set("compression.type", format).create().unwrap();
        // The producer only compresses a batch if that makes it smaller.
        setup.publish(0, &format!("{CREDIT:1000}")).await;
    }
    consumer.wait_for(": processed", 4).await;
    assert_eq!(setup.counts(consumer.kills()).await, "4 messages, 0 failing, 0 kills, 4 effects");
}
