//! The consumer's database and cluster, with shortcuts for publishing records and counting their effects.

use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{Offset, TopicPartitionList};
use servers::{PostgresFixture, Service, eventually};
use sqlx::AssertSqlSafe;

use crate::cluster::{Cluster, PARTITIONS, REQUEST_TIMEOUT, TOPIC};

/// Slightly more than the bytes that Kafka adds to a record in a batch of its own.
const RECORD_OVERHEAD: usize = 85;
pub(crate) const READY: &str = "waiting for records";
pub(crate) const CREDIT: &str = r#"{"account":"one","cents":1}"#;
pub(crate) const EFFECTS: &str = "SELECT sum(cents) FROM accounts";
pub(crate) const DEAD_LETTERS: &str = "SELECT count(*) FROM dead_letters";
pub(crate) const RECORDS_DONE: &str = "SELECT sum(number + 1) FROM processed_messages_positions WHERE consumer <> ''";

pub(crate) struct Setup {
    pub(crate) database: PostgresFixture,
    /// Where the consumers connect to.
    pub(crate) database_url: String,
    pub(crate) producer: FutureProducer,
    pub(crate) cluster: Cluster,
}

impl Setup {
    pub(crate) async fn new() -> Self {
        let cluster = Cluster::start().await; // Before any process is started: see `MOCKS`.
        Self::with(PostgresFixture::start().await, cluster)
    }

    /// For a case that the mock cannot run.
    pub(crate) async fn on_kafka() -> Self {
        Self::with(PostgresFixture::start().await, Cluster::kafka().await)
    }

    /// Keeps the database, and replaces the topic with an empty one.
    pub(crate) async fn with_new_topic(self) -> Self {
        drop((self.producer, self.cluster));
        Self::with(self.database, Cluster::start().await)
    }

    fn with(database: PostgresFixture, cluster: Cluster) -> Self {
        let database_url = database.server.url().to_owned();
        Self { database, database_url, producer: cluster.producer_config().create().unwrap(), cluster }
    }

    pub(crate) async fn start_consumer(&self, max_attempts: &str) -> Service {
        let mut consumer = Service::new(env!("CARGO_BIN_EXE_kafka"))
            .env("DATABASE_URL", &self.database_url)
            .env("KAFKA_BROKERS", self.cluster.bootstrap_servers())
            .env("MAX_ATTEMPTS", max_attempts)
            .env("RETRY_DELAY_MS", "200");
        consumer.start_until(READY).await;
        consumer
    }

    /// Returns the record's offset.
    pub(crate) async fn publish(&self, partition: i32, payload: &str) -> i64 {
        let record = FutureRecord::<(), _>::to(TOPIC).partition(partition).payload(payload);
        self.producer.send(record, Duration::ZERO).await.unwrap().offset
    }

    pub(crate) async fn publish_credits(&self, count: i32) {
        futures_util::future::join_all((0..count).map(|number| self.publish(number % PARTITIONS, CREDIT))).await;
    }

    pub(crate) async fn publish_two_credits_and_expire_the_rest(&self, partition: i32) {
        let first = self.publish(partition, CREDIT).await;
        if let Cluster::Mock { .. } = self.cluster {
            // The mock cluster retains 5 MiB for each partition, and these two records leave no room for a third.
            let padding = " ".repeat((5 << 20) - 2 * (CREDIT.len() + RECORD_OVERHEAD));
            self.publish(partition, &format!("{CREDIT}{padding}")).await;
        } else {
            self.publish(partition, CREDIT).await;
            self.cluster.delete_records_before(partition, first).await;
        }
    }

    /// Runs the statements that the consumer's error suggests.
    pub(crate) async fn follow_advice(&self, consumer: &Service) {
        let changed = self.run_updates(consumer).await;
        assert!(changed.iter().all(|rows| *rows == 1), "{changed:?}");
    }

    /// Runs each `UPDATE` in the consumer's log, and returns how many rows it changed.
    pub(crate) async fn run_updates(&self, consumer: &Service) -> Vec<u64> {
        let mut changed = Vec::new();
        for statement in consumer.log().lines().filter(|line| line.starts_with("UPDATE")) {
            let result = sqlx::raw_sql(AssertSqlSafe(statement)).execute(&self.database.pool).await.unwrap();
            changed.push(result.rows_affected());
        }
        changed
    }

    /// Waits until the group's offset for each of the first partitions is what a lag monitor should see.
    pub(crate) async fn wait_for_group_offsets(&self, expected: &[Offset]) {
        let monitor: BaseConsumer = self.cluster.config().set("group.id", "billing").create().unwrap();
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_range(TOPIC, 0, PARTITIONS - 1);
        eventually(&format!("the group's offsets are {expected:?}"), async || {
            let committed = monitor.committed_offsets(partitions.clone(), REQUEST_TIMEOUT).unwrap();
            committed.elements().iter().zip(expected).all(|(element, offset)| element.offset() == *offset)
        })
        .await;
    }

    pub(crate) async fn counts(&self, kills: usize) -> String {
        let messages = self.database.number(RECORDS_DONE).await;
        let failing = self.database.number(DEAD_LETTERS).await;
        let effects = self.database.number(EFFECTS).await;
        let counts = format!("{messages} messages, {failing} failing, {kills} kills, {effects} effects");
        println!("{counts}");
        counts
    }
}
