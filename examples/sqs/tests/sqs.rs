//! Runs the consumer against PostgreSQL and Moto, an SQS emulator.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::QueueAttributeName as Attribute;
use servers::{PostgresFixture, Proxy, Server, Service, eventually};
use tokio::sync::OnceCell;
use tokio::time::sleep;

#[path = "../src/client.rs"]
mod client;

const READY: &str = "waiting for messages";
const EFFECTS: &str = "SELECT sum(cents) FROM accounts";
const INVALID: [&str; 3] = ["not JSON", r#"{"account":0,"cents":1}"#, r#"{"id":" ","account":0,"cents":1}"#];
const ACCOUNT: i64 = 0;
const MISSING_ACCOUNT: i64 = 1;

/// Where the attempt limit is configured.
enum Limit {
    RedrivePolicy(u32),
    Setting(u32),
}

struct Setup {
    consumer: Service,
    database: PostgresFixture,
    /// Sits between the consumer and the emulator.
    proxy: Proxy,
    sqs: Client,
    queue: String,
    dead_letters: String,
    published: usize,
}

impl Setup {
    async fn new(limit: Limit) -> Self {
        static EMULATOR: OnceCell<Server> = OnceCell::const_new();
        static NEXT_ID: AtomicUsize = AtomicUsize::new(0);
        let (database, emulator) = tokio::join!(PostgresFixture::start(), EMULATOR.get_or_init(Server::sqs));
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);

        let sqs = client::client(emulator.url());
        let dead_letters = sqs.create_queue().queue_name(format!("dead-{id}")).send().await.unwrap().queue_url.unwrap();
        let mut create =
            sqs.create_queue().queue_name(format!("credits-{id}")).attributes(Attribute::VisibilityTimeout, "4");
        let mut consumer = Service::new(env!("CARGO_BIN_EXE_sqs"));
        match limit {
            Limit::RedrivePolicy(count) => {
                let target = format!("arn:aws:sqs:us-east-1:123456789012:dead-{id}");
                let policy = serde_json::json!({ "deadLetterTargetArn": target, "maxReceiveCount": count });
                create = create.attributes(Attribute::RedrivePolicy, policy.to_string());
            }
            Limit::Setting(count) => consumer = consumer.env("MAX_ATTEMPTS", count.to_string()),
        }
        let queue = create.send().await.unwrap().queue_url.unwrap();

        let proxy = Proxy::start(emulator.url()).await;
        let mut consumer = consumer
            .env("DATABASE_URL", database.server.url())
            .env("AWS_ENDPOINT_URL", proxy.url())
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("QUEUE_URL", &queue);
        consumer.start_until(READY).await;
        database.execute("INSERT INTO accounts VALUES (0, 0)").await;
        Self { consumer, database, proxy, sqs, queue, dead_letters, published: 0 }
    }

    async fn publish(&mut self, body: &str) {
        self.published += 1;
        self.sqs.send_message().queue_url(&self.queue).message_body(body).send().await.unwrap();
    }

    async fn publish_credits(&mut self, ids: Range<usize>, account: i64) {
        for id in ids {
            self.publish(&format!(r#"{{"id":"credit-{id}","account":{account},"cents":1}}"#)).await;
        }
    }

    /// Counts the messages in a queue, visible or not.
    async fn length(&self, queue: &str) -> usize {
        let response = self.sqs.get_queue_attributes().queue_url(queue).attribute_names(Attribute::All).send().await;
        let attributes = response.unwrap().attributes.unwrap();
        let count = |name| attributes[&name].parse::<usize>().unwrap();
        count(Attribute::ApproximateNumberOfMessages) + count(Attribute::ApproximateNumberOfMessagesNotVisible)
    }

    async fn wait_until_drained(&self) {
        eventually("the queue is empty", async || {
            // The two counts are not one snapshot, so look twice.
            let first = self.length(&self.queue).await;
            sleep(Duration::from_millis(200)).await;
            first == 0 && self.length(&self.queue).await == 0
        })
        .await;
    }

    /// Moves the dead letters back. As in a real redrive, each gets a new `MessageId`.
    async fn redrive(&mut self) {
        let receive = self.sqs.receive_message().queue_url(&self.dead_letters).max_number_of_messages(10);
        for message in receive.send().await.unwrap().messages() {
            self.publish(message.body().unwrap()).await;
            let delete = self.sqs.delete_message().queue_url(&self.dead_letters);
            delete.receipt_handle(message.receipt_handle().unwrap()).send().await.unwrap();
        }
    }

    /// Waits for the consumer to finish. Failing messages are those that became dead letters.
    async fn counts(&self) -> String {
        self.wait_until_drained().await;
        let in_table = self.database.number("SELECT count(*) FROM sqs_dead_letters").await;
        let failing = self.length(&self.dead_letters).await + in_table;
        let effects = self.database.number(EFFECTS).await;
        let (messages, kills) = (self.published, self.consumer.kills());
        let counts = format!("{messages} messages, {failing} failing, {kills} kills, {effects} effects");
        println!("{counts}");
        counts
    }
}

#[tokio::test]
async fn each_message_takes_effect_once_when_the_consumer_is_killed() {
    let mut setup = Setup::new(Limit::RedrivePolicy(25)).await;
    setup.publish_credits(1000..1001, MISSING_ACCOUNT).await;
    setup.consumer.wait_for("retrying", 1).await;
    setup.database.execute("INSERT INTO accounts VALUES (1, 0)").await;
    for payload in INVALID {
        setup.publish(payload).await;
    }

    for round in 0..10 {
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

    assert_eq!(setup.counts().await, "184 messages, 3 failing, 10 kills, 151 effects");
}

#[tokio::test]
async fn redriven_messages_take_effect_once_unless_they_are_older_than_the_retention() {
    let mut setup = Setup::new(Limit::RedrivePolicy(2)).await;
    setup.publish_credits(0..3, MISSING_ACCOUNT).await;
    setup.publish_credits(0..3, MISSING_ACCOUNT).await;
    setup.publish(r#"{"id":"from-2020","account":0,"cents":1,"granted_at":1600000000}"#).await;
    assert_eq!(setup.counts().await, "7 messages, 7 failing, 0 kills, 0 effects");

    setup.database.execute("INSERT INTO accounts VALUES (1, 0)").await;
    setup.redrive().await;
    assert_eq!(setup.counts().await, "14 messages, 1 failing, 0 kills, 3 effects");
}

#[tokio::test]
async fn without_a_redrive_policy_failing_messages_back_off_and_go_to_a_table() {
    let mut setup = Setup::new(Limit::Setting(3)).await;
    let started = Instant::now();
    setup.publish("not JSON").await;
    setup.publish_credits(0..1, MISSING_ACCOUNT).await;
    setup.publish_credits(1..2, ACCOUNT).await;

    assert_eq!(setup.counts().await, "3 messages, 2 failing, 0 kills, 1 effects");
    assert!(started.elapsed() >= Duration::from_secs(3));
    assert_eq!(["retrying", "in 1s", "in 2s"].map(|text| setup.consumer.count(text)), [2, 1, 1]);
}

#[tokio::test]
async fn outages_cause_no_dead_letters_and_shutdown_finishes_the_work_in_flight() {
    let mut setup = Setup::new(Limit::RedrivePolicy(2)).await;

    let _lock = setup.database.block_writes("accounts").await;
    setup.publish_credits(0..25, ACCOUNT).await;
    setup.database.wait_for_blocked_write().await;
    setup.database.server.stop().await;
    setup.consumer.wait_for("the database is unavailable", 2).await;
    // The visibility timeout has passed, but the consumer keeps its one batch hidden from others.
    let request = setup.sqs.get_queue_attributes().queue_url(&setup.queue).attribute_names(Attribute::All);
    let attributes = request.send().await.unwrap().attributes.unwrap();
    let hidden: usize = attributes[&Attribute::ApproximateNumberOfMessagesNotVisible].parse().unwrap();
    assert!((1..=10).contains(&hidden), "{hidden} messages are hidden");
    setup.database.server.restart().await;
    setup.database.wait_for(EFFECTS, 25).await;

    setup.wait_until_drained().await;
    setup.proxy.go_offline();
    setup.publish_credits(25..50, ACCOUNT).await;
    setup.consumer.wait_for("SQS is unavailable", 1).await;
    setup.proxy.go_online();
    setup.database.wait_for(EFFECTS, 50).await;
    setup.wait_until_drained().await;

    let lock = setup.database.block_writes("accounts").await;
    setup.publish_credits(50..51, ACCOUNT).await;
    setup.database.wait_for_blocked_write().await;
    setup.consumer.signal("TERM").await;
    setup.consumer.wait_for("shutdown requested", 1).await;
    drop(lock);
    assert!(setup.consumer.wait().await.success());
    assert_eq!(setup.counts().await, "51 messages, 0 failing, 0 kills, 51 effects");
}
