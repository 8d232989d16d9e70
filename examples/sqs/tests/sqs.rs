//! Runs the consumer against PostgreSQL and Moto, an SQS emulator.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use aws_sdk_sqs::Client;
use aws_sdk_sqs::error::SdkError;
use aws_sdk_sqs::types::QueueAttributeName as Attribute;
use servers::{ACCOUNT, Broker, BrokerTest, MISSING_ACCOUNT, PostgresFixture, Proxy, Server, Service};
use tokio::net::TcpListener;
use tokio::sync::OnceCell;
use tokio::time::sleep;

#[path = "../src/client.rs"]
mod client;

/// Where the attempt limit is configured.
enum Limit {
    RedrivePolicy(u32),
    Setting(u32),
}

struct Sqs {
    pool: sqlx::PgPool,
    /// Sits between the consumer and the emulator.
    proxy: Proxy,
    client: Client,
    queue: String,
    dead_letters: String,
}

async fn start(limit: Limit) -> BrokerTest<Sqs> {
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
    let consumer =
        consumer.env("AWS_ENDPOINT_URL", proxy.url()).env("AWS_EC2_METADATA_DISABLED", "true").env("QUEUE_URL", &queue);
    let broker = Sqs { pool: database.pool.clone(), proxy, client: sqs, queue, dead_letters };
    BrokerTest::start(consumer, database, broker).await
}

impl Sqs {
    /// Counts the messages in a queue, visible or not.
    async fn length(&self, queue: &str) -> usize {
        let response = self.client.get_queue_attributes().queue_url(queue).attribute_names(Attribute::All).send().await;
        let attributes = response.unwrap().attributes.unwrap();
        let count = |name| attributes[&name].parse::<usize>().unwrap();
        count(Attribute::ApproximateNumberOfMessages) + count(Attribute::ApproximateNumberOfMessagesNotVisible)
    }
}

impl Broker for Sqs {
    async fn publish(&mut self, body: &str) {
        self.client.send_message().queue_url(&self.queue).message_body(body).send().await.unwrap();
    }

    async fn is_drained(&self) -> bool {
        // The two counts are not one snapshot, so look twice.
        let first = self.length(&self.queue).await;
        sleep(Duration::from_millis(200)).await;
        first == 0 && self.length(&self.queue).await == 0
    }

    async fn dead_letters(&self) -> usize {
        let in_table = sqlx::query("SELECT FROM sqs_dead_letters").fetch_all(&self.pool).await.unwrap();
        self.length(&self.dead_letters).await + in_table.len()
    }
}

/// Moves the dead letters back. As in a real redrive, each gets a new `MessageId`.
async fn redrive(setup: &mut BrokerTest<Sqs>) {
    let receive =
        setup.broker.client.receive_message().queue_url(&setup.broker.dead_letters).max_number_of_messages(10);
    for message in receive.send().await.unwrap().messages() {
        setup.publish(message.body().unwrap()).await;
        let delete = setup.broker.client.delete_message().queue_url(&setup.broker.dead_letters);
        delete.receipt_handle(message.receipt_handle().unwrap()).send().await.unwrap();
    }
}

#[tokio::test]
async fn each_message_takes_effect_once_when_the_consumer_is_killed() {
    let mut setup = start(Limit::RedrivePolicy(25)).await;
    setup.kill_repeatedly(10).await;
    assert_eq!(setup.counts().await, "184 messages, 3 failing, 10 kills, 151 effects");
}

#[tokio::test]
async fn redriven_messages_take_effect_once_unless_they_are_older_than_the_retention() {
    let mut setup = start(Limit::RedrivePolicy(2)).await;
    setup.publish_credits(0..3, MISSING_ACCOUNT).await;
    setup.publish_credits(0..3, MISSING_ACCOUNT).await;
    setup.publish(r#"{"id":"from-2020","account":0,"cents":1,"granted_at":1600000000}"#).await;
    setup.wait_until_settled(0, 7).await;
    assert_eq!(setup.counts().await, "7 messages, 7 failing, 0 kills, 0 effects");

    setup.create_missing_account().await;
    redrive(&mut setup).await;
    setup.wait_until_settled(3, 1).await;
    assert_eq!(setup.counts().await, "14 messages, 1 failing, 0 kills, 3 effects");
}

#[tokio::test]
async fn without_a_redrive_policy_failing_messages_back_off_and_go_to_a_table() {
    let mut setup = start(Limit::Setting(3)).await;
    let started = Instant::now();
    setup.publish("not JSON").await;
    setup.publish_credits(0..1, MISSING_ACCOUNT).await;
    setup.publish_credits(1..2, ACCOUNT).await;

    setup.wait_until_settled(1, 2).await;
    assert_eq!(setup.counts().await, "3 messages, 2 failing, 0 kills, 1 effects");
    assert!(started.elapsed() >= Duration::from_secs(3));
    assert_eq!(["retrying", "in 1s", "in 2s"].map(|text| setup.consumer.count(text)), [2, 1, 1]);
}

#[tokio::test]
async fn outages_cause_no_dead_letters_and_shutdown_finishes_the_work_in_flight() {
    let mut setup = start(Limit::RedrivePolicy(2)).await;

    setup.stop_database_during(0..25, 2).await;
    // The visibility timeout has passed, but the consumer keeps its one batch hidden from others.
    let request =
        setup.broker.client.get_queue_attributes().queue_url(&setup.broker.queue).attribute_names(Attribute::All);
    let attributes = request.send().await.unwrap().attributes.unwrap();
    let hidden: usize = attributes[&Attribute::ApproximateNumberOfMessagesNotVisible].parse().unwrap();
    assert!((1..=10).contains(&hidden), "{hidden} messages are hidden");
    setup.database.server.restart().await;
    setup.wait_until_settled(25, 0).await;

    setup.broker.proxy.go_offline();
    setup.publish_credits(25..50, ACCOUNT).await;
    setup.consumer.wait_for("SQS is unavailable", 1).await;
    setup.broker.proxy.go_online();
    setup.wait_until_settled(50, 0).await;

    setup.shut_down_during(50).await;
    assert_eq!(setup.counts().await, "51 messages, 0 failing, 0 kills, 51 effects");
}

#[tokio::test]
async fn an_outage_of_one_message_keeps_the_other_results() {
    start(Limit::Setting(1)).await.check_partial_outage().await;
}

#[tokio::test]
async fn a_message_whose_deliveries_never_finish_becomes_a_dead_letter() {
    let mut setup = start(Limit::Setting(1)).await;
    setup.consumer.terminate().await;
    setup.publish_credits(0..1, ACCOUNT).await;
    for _ in 0..11 {
        let receive = setup.broker.client.receive_message().queue_url(&setup.broker.queue).wait_time_seconds(20);
        assert_eq!(receive.visibility_timeout(0).send().await.unwrap().messages().len(), 1);
    }
    setup.start_consumer().await;
    setup.wait_until_settled(0, 1).await;
    assert_eq!(setup.counts().await, "1 messages, 1 failing, 0 kills, 0 effects");
}

#[tokio::test]
async fn a_request_to_a_silent_server_ends_after_30_seconds_in_all() {
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = client::client(&format!("http://{}", server.local_addr().unwrap()));
    let request = tokio::spawn(client.list_queues().send());
    let (connection, _) = server.accept().await.unwrap();
    connection.readable().await.unwrap();

    tokio::time::pause();
    let ended = tokio::time::timeout(Duration::from_secs(31), request).await.expect("the request should have ended");
    assert_matches!(ended.unwrap(), Err(SdkError::TimeoutError(_)));
}

#[tokio::test]
async fn a_message_that_needs_a_repair_is_kept_from_the_dead_letters_and_its_copy_does_not_run() {
    let setup = start(Limit::RedrivePolicy(2)).await;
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
    redrive(&mut setup).await;
    setup.wait_until_settled(1, 1).await;
    assert_eq!(setup.counts().await, "4 messages, 1 failing, 0 kills, 1 effects");
    assert_eq!(setup.database.number(to_repair).await, 1);
}
