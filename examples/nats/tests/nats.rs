//! Runs the consumer against PostgreSQL and a NATS server.

use std::time::{Duration, Instant};

use async_nats::HeaderMap;
use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::{self, AckKind, Context};
use futures_util::TryStreamExt as _;
use servers::{ACCOUNT, Broker, BrokerTest, Cut, MISSING_ACCOUNT, PostgresFixture, Proxy, Server, Service, eventually};

struct Nats {
    server: Server,
    jetstream: Context,
    last_id: usize,
}

async fn connect(broker: &Server) -> Context {
    let mut jetstream = jetstream::new(async_nats::connect(broker.url()).await.unwrap());
    jetstream.set_timeout(Duration::from_mins(1));
    jetstream
}

impl Nats {
    async fn billing(&self) -> PullConsumer {
        self.jetstream.get_consumer_from_stream("billing", "credits").await.unwrap()
    }
}

impl Broker for Nats {
    async fn publish(&mut self, payload: &str) {
        self.last_id += 1;
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Msg-Id", self.last_id.to_string());
        headers.insert("Origin", "shop");
        let publish = self.jetstream.publish_with_headers("credits.granted", headers, payload.to_owned().into());
        publish.await.unwrap().await.unwrap();
    }

    async fn is_drained(&self) -> bool {
        let billing = self.billing().await;
        billing.cached_info().num_pending == 0 && billing.cached_info().num_ack_pending == 0
    }

    async fn dead_letters(&self) -> usize {
        let stream = self.jetstream.get_stream("credits").await.unwrap();
        let mut subjects = stream.info_with_subjects("credits.dead").await.unwrap();
        subjects.try_next().await.unwrap().map_or(0, |(_, count)| count)
    }
}

async fn start(max_attempts: u32, retry_delay: Duration) -> BrokerTest<Nats> {
    let (database, server) = tokio::join!(PostgresFixture::start(), Server::nats());
    let consumer = Service::new(env!("CARGO_BIN_EXE_nats"))
        .env("NATS_URL", server.url())
        .env("MAX_ATTEMPTS", max_attempts.to_string())
        .env("RETRY_DELAY_MS", retry_delay.as_millis().to_string());
    let jetstream = connect(&server).await;
    BrokerTest::start(consumer, database, Nats { server, jetstream, last_id: 0 }).await
}

#[tokio::test]
async fn each_message_takes_effect_once_when_the_consumer_is_killed() {
    let mut setup = start(100, Duration::from_millis(1)).await;
    setup.kill_repeatedly(20).await;
    assert_eq!(setup.counts().await, "364 messages, 3 failing, 20 kills, 301 effects");
}

#[tokio::test]
async fn a_failing_message_backs_off_becomes_a_dead_letter_and_can_be_redriven() {
    let mut setup = start(3, Duration::from_millis(200)).await;
    let started = Instant::now();
    setup.publish_credits(0..1, MISSING_ACCOUNT).await;
    setup.wait_until_settled(0, 1).await;
    assert!(started.elapsed() >= Duration::from_millis(600));
    assert_eq!(["retrying", "in 200ms", "in 400ms"].map(|text| setup.consumer.count(text)), [2, 1, 1]);

    let stream = setup.broker.jetstream.get_stream("credits").await.unwrap();
    let dead_letter = stream.get_last_raw_message_by_subject("credits.dead").await.unwrap();
    assert!(dead_letter.headers.get("Dead-Letter-Reason").unwrap().as_str().contains("no rows"));
    assert_eq!(dead_letter.headers.get("Origin").unwrap().as_str(), "shop");
    setup.create_missing_account().await;
    setup.publish(str::from_utf8(&dead_letter.payload).unwrap()).await;

    // This one is too close to the server's limit of 1 MiB for its dead letter to gain headers.
    setup.publish(&"x".repeat((1 << 20) - 50)).await;
    setup.wait_until_settled(1, 2).await;
    assert_eq!(setup.counts().await, "3 messages, 2 failing, 0 kills, 1 effects");
}

#[tokio::test]
async fn over_a_thousand_failing_messages_do_not_block_good_ones() {
    let mut setup = start(25, Duration::from_mins(5)).await;
    setup.consumer.terminate().await;

    // The program has to update a durable consumer that exists with the server's default limit.
    setup.broker.jetstream.delete_consumer_from_stream("billing", "credits").await.unwrap();
    let config = pull::Config {
        durable_name: Some("billing".to_owned()),
        filter_subject: "credits.granted".to_owned(),
        ack_wait: Duration::from_secs(10),
        ..pull::Config::default()
    };
    let mut billing = setup.broker.jetstream.create_consumer_on_stream(config, "credits").await.unwrap();
    assert_eq!(billing.cached_info().config.max_ack_pending, 1000);

    setup.start_consumer().await;
    setup.publish_credits(0..1100, MISSING_ACCOUNT).await;
    setup.publish_credits(1100..1200, ACCOUNT).await;
    setup.database.wait_for("SELECT sum(cents) FROM accounts", 100).await;
    eventually("only the failing messages are left", async || billing.info().await.unwrap().num_ack_pending == 1100)
        .await;

    let failing = billing.cached_info().num_ack_pending;
    assert_eq!(setup.counts_with_failing(failing).await, "1200 messages, 1100 failing, 0 kills, 100 effects");
}

#[tokio::test]
async fn a_read_only_database_is_an_outage_that_a_shutdown_can_interrupt() {
    let mut setup = start(1, Duration::from_millis(1)).await;
    setup.database.execute("ALTER SYSTEM SET default_transaction_read_only = on").await;
    setup.database.server.stop().await;
    setup.database.server.restart().await;
    setup.publish_credits(0..10, ACCOUNT).await;
    setup.consumer.wait_for("the database is unavailable", 3).await;
    setup.consumer.terminate().await;

    setup.database.execute("ALTER SYSTEM RESET default_transaction_read_only").await;
    setup.database.server.stop().await;
    setup.database.server.restart().await;
    setup.start_consumer().await;
    setup.wait_until_settled(10, 0).await;
    assert_eq!(setup.counts().await, "10 messages, 0 failing, 0 kills, 10 effects");
}

#[tokio::test]
async fn outages_cost_no_attempts_and_shutdown_finishes_the_work_in_flight() {
    let mut setup = start(1, Duration::from_millis(1)).await;

    setup.stop_database_during(0..100, 2).await;
    setup.database.server.restart().await;
    setup.wait_until_settled(100, 0).await;

    // The broker crashes before the messages in flight can be acknowledged.
    let lock = setup.stall_credits(100..200).await;
    setup.broker.server.kill_server().await;
    drop(lock);
    setup.broker.server.restart().await;
    setup.broker.jetstream = connect(&setup.broker.server).await;
    setup.wait_until_settled(200, 0).await;

    setup.shut_down_during(200).await;
    assert_eq!(setup.counts().await, "201 messages, 0 failing, 0 kills, 201 effects");
}

#[tokio::test]
async fn an_outage_of_one_message_keeps_the_other_results() {
    start(1, Duration::from_millis(1)).await.check_partial_outage().await;
}

#[tokio::test]
async fn a_stalled_database_connection_times_out_and_costs_no_attempt() {
    let mut setup = start(1, Duration::from_millis(1)).await;
    let proxy = Proxy::start(setup.database.server.url()).await;
    setup.consumer = setup.consumer.env("DATABASE_URL", proxy.url());
    // Longer than the library's wait, so that the second call finds the claim that the stalled connection holds.
    let mut setup = setup.restart_with("TIMEOUT_MS", "7000").await;
    proxy.cut(Cut::Silent("UPDATE accounts"));
    setup.publish_credits(0..1, ACCOUNT).await;
    setup.consumer.wait_for("timed out after 7s", 1).await;
    setup.consumer.wait_for("the database is unavailable", 2).await;

    let disconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'idle in transaction'";
    setup.database.execute(disconnect).await;
    setup.wait_until_settled(1, 0).await;
    assert_eq!(setup.counts().await, "1 messages, 0 failing, 0 kills, 1 effects");
}

#[tokio::test]
async fn a_message_whose_deliveries_never_finish_becomes_a_dead_letter() {
    let mut setup = start(1, Duration::from_millis(1)).await;
    setup.consumer.terminate().await;
    setup.publish_credits(0..1, ACCOUNT).await;
    let billing = setup.broker.billing().await;
    for _ in 0..101 {
        let mut messages = billing.batch().max_messages(1).expires(Duration::from_mins(1)).messages().await.unwrap();
        messages.try_next().await.unwrap().unwrap().ack_with(AckKind::Nak(None)).await.unwrap();
    }
    setup.start_consumer().await;
    setup.wait_until_settled(0, 1).await;
    assert_eq!(setup.counts().await, "1 messages, 1 failing, 0 kills, 0 effects");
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
