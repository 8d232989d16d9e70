//! Failures of the broker's queues while every prefetch slot is in use.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::time::Duration;

use lapin::BasicProperties;
use lapin::options::{BasicGetOptions, BasicPublishOptions, QueueDeleteOptions};
use lapin::types::{AMQPValue, FieldTable};
use serde_json::{Value, json};
use servers::{ACCOUNT, Broker as _, BrokerTest, Cut, MISSING_ACCOUNT, Proxy, eventually};

use crate::{RabbitMq, connect, start};

/// With a first delay of 1 ms, a message that has failed 30 times waits here, for longer than a test.
const LAST_RETRY_QUEUE: &str = "credits.retry.300000";

impl RabbitMq {
    /// Publishes a credit that fails, and has already failed this many times.
    async fn publish_failing(&self, id: usize, failed_attempts: i64) {
        assert!(self.try_publish(id, MISSING_ACCOUNT, failed_attempts).await);
    }

    /// Returns whether the broker has accepted the credit.
    async fn try_publish(&self, id: usize, account: i64, failed_attempts: i64) -> bool {
        let payload = json!({ "id": format!("credit-{id}"), "account": account, "cents": 1 }).to_string();
        let mut headers = FieldTable::default();
        headers.insert("failed-attempts".into(), AMQPValue::LongLongInt(failed_attempts));
        let properties = BasicProperties::default().with_delivery_mode(2).with_headers(headers);
        let options = BasicPublishOptions::default();
        let publish = self.channel.basic_publish("".into(), "credits".into(), options, payload.as_bytes(), properties);
        publish.await.unwrap().await.unwrap().is_ack()
    }

    /// Empties a queue, and returns the numbers in its messages' ids, sorted.
    async fn take_ids(&self, queue: &str) -> Vec<usize> {
        let mut ids = Vec::new();
        while let Some(message) = self.channel.basic_get(queue.into(), BasicGetOptions { no_ack: true }).await.unwrap()
        {
            let credit: Value = serde_json::from_slice(&message.data).unwrap();
            ids.push(credit["id"].as_str().unwrap().trim_start_matches("credit-").parse().unwrap());
        }
        ids.sort_unstable();
        ids
    }

    /// Takes messages from a queue until each of these ids has arrived. The broker may repeat some.
    async fn wait_for_ids(&self, queue: &str, ids: impl IntoIterator<Item = usize>) {
        let mut missing: BTreeSet<_> = ids.into_iter().collect();
        eventually(&format!("every message has reached `{queue}`"), async || {
            for id in self.take_ids(queue).await {
                missing.remove(&id);
                println!("{queue} has {id}, and lacks {} more", missing.len());
            }
            missing.is_empty()
        })
        .await;
    }

    async fn restart_with(&mut self, flags: &str) {
        self.server.restart_rabbitmq_with(flags).await;
        self.channel = connect(&self.server).await;
    }
}

#[tokio::test]
async fn no_message_is_lost_when_one_of_several_retry_queues_is_missing() {
    let setup = start(100, Duration::from_millis(1)).await;
    setup.broker.channel.queue_delete("credits.retry.1".into(), QueueDeleteOptions::default()).await.unwrap();
    let needs_missing_queue = |id: &usize| id % 50 == 25;
    let lock = setup.database.block_writes("accounts").await;
    for id in 0..600 {
        setup.broker.publish_failing(id, if needs_missing_queue(&id) { 0 } else { 30 }).await;
    }
    drop(lock);

    let (unroutable, routable): (Vec<_>, Vec<_>) = (0..600).partition(needs_missing_queue);
    eventually("the copies are stored", async || setup.broker.length(LAST_RETRY_QUEUE).await >= routable.len()).await;
    assert_eq!(setup.broker.take_ids(LAST_RETRY_QUEUE).await, routable);
    // The others use up the broker's delivery limit, unless another copy's confirmation is taken for theirs.
    setup.broker.wait_for_ids("credits.dead", unroutable).await;
}

#[tokio::test]
async fn no_message_is_lost_when_the_publishes_time_out() {
    let mut setup = start(100, Duration::from_millis(1)).await;
    let proxy = Proxy::start(setup.broker.server.url()).await;
    setup.consumer = setup.consumer.env("AMQP_URL", proxy.url());
    let mut setup = setup.restart_with("TIMEOUT_MS", "3000").await;

    proxy.cut(Cut::Silent("failed-attempts"));
    for id in 0..50 {
        setup.broker.publish_failing(id, 30).await;
    }
    setup.consumer.wait_for("delivered again: timed out", 1).await;
    setup.broker.wait_for_ids(LAST_RETRY_QUEUE, 0..50).await;
}

#[tokio::test]
async fn no_message_is_copied_twice_when_only_the_consuming_connection_is_lost() {
    let setup = start(100, Duration::from_millis(1)).await;
    let proxy = Proxy::start(setup.broker.server.url()).await;
    let mut setup = setup.restart_with("AMQP_URL", proxy.url()).await;

    let lock = setup.database.block_writes("accounts").await;
    for id in 0..9 {
        setup.broker.publish_failing(id, 30).await;
    }
    setup.database.wait_for("SELECT count(*) FROM pg_locks WHERE NOT granted", 9).await;
    // The delivery for the last free slot is the next traffic.
    proxy.cut(Cut::Bytes(1));
    setup.broker.publish_failing(9, 30).await;
    setup.consumer.wait_for("RabbitMQ is unavailable", 1).await;
    drop(lock);

    eventually("the copies are stored", async || setup.broker.length(LAST_RETRY_QUEUE).await >= 10).await;
    setup.wait_until_settled(0, 0).await;
    setup.consumer.terminate().await;
    assert_eq!(setup.broker.take_ids(LAST_RETRY_QUEUE).await, (0..10).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_failing_message_does_not_hold_up_good_ones_during_a_disk_alarm() {
    let mut setup = start(100, Duration::from_millis(1)).await;
    setup.consumer.terminate().await;
    setup.broker.publish_failing(0, 30).await;
    setup.publish_credits(1..201, ACCOUNT).await;
    setup.broker.restart_with(&format!("-rabbit disk_free_limit {}", i64::MAX)).await;

    setup.consumer = setup.consumer.env("TIMEOUT_MS", "3000");
    setup.start_consumer().await;
    setup.wait_until_settled(200, 0).await;
    setup.consumer.wait_for("a retry waits in the consumer", 2).await;
    assert_eq!(setup.consumer.count("waiting for messages"), 2, "the consumer has reconnected");
    setup.consumer.terminate().await;

    setup.broker.restart_with("").await;
    setup.start_consumer().await;
    setup.broker.wait_for_ids(LAST_RETRY_QUEUE, [0]).await;
    assert_eq!(setup.database.number("SELECT cents FROM accounts").await, 200);
}

fn dead_letter_policy(definition: &Value) -> Value {
    json!({ "vhost": "/", "name": "dead", "pattern": r"^credits\.dead$", "priority": 1, "definition": definition })
}

/// Adds or replaces a policy. The broker offers a refused dead letter again after a second, instead of minutes.
async fn set_policy(setup: &mut BrokerTest<RabbitMq>, policy: Value) {
    let file = setup.broker.server.directory().join("definitions.json");
    fs::write(&file, json!({ "policies": [policy] }).to_string()).unwrap();
    setup.consumer.terminate().await;
    let flags =
        format!(r#"-rabbit load_definitions '"{}"' dead_letter_worker_publisher_confirm_timeout 1000"#, file.display());
    setup.broker.restart_with(&flags).await;
    setup.start_consumer().await;
}

/// Sends more dead letters than the ten that their queue holds, and only then reads the queue.
async fn overfill_dead_letters(setup: &mut BrokerTest<RabbitMq>, ids: Range<usize>) {
    let before = setup.consumer.count(": dead letter:");
    setup.publish_credits(ids.clone(), MISSING_ACCOUNT).await;
    setup.consumer.wait_for(": dead letter:", before + ids.len()).await;
    setup.wait_until_settled(0, 10).await;
    assert_eq!(setup.broker.dead_letters().await, 10, "the policy does not apply");
    setup.broker.wait_for_ids("credits.dead", ids).await;
}

#[tokio::test]
async fn a_length_limit_drops_no_dead_letter() {
    let mut setup = start(1, Duration::from_millis(1)).await;
    set_policy(&mut setup, dead_letter_policy(&json!({ "max-length": 10 }))).await;
    overfill_dead_letters(&mut setup, 0..30).await;
    assert_eq!(setup.consumer.count("keeping the existing"), 0);

    // An existing queue needs the `overflow` that the warning advises.
    setup.broker.replace_dead_letter_queue(Some("classic")).await;
    set_policy(&mut setup, dead_letter_policy(&json!({ "max-length": 10, "overflow": "reject-publish" }))).await;
    assert_eq!(setup.consumer.count("keeping the existing"), 1);
    overfill_dead_letters(&mut setup, 100..130).await;
}

#[tokio::test]
async fn a_policy_without_a_limit_releases_the_dead_letters_that_block_good_messages() {
    let mut setup = start(1, Duration::from_millis(1)).await;
    let for_all_queues = json!({ "vhost": "/", "name": "all", "pattern": "", "definition": { "max-length": 20 } });
    set_policy(&mut setup, for_all_queues).await;
    let mut accepted = 0;
    while setup.broker.try_publish(accepted, MISSING_ACCOUNT, 0).await {
        accepted += 1;
        assert!(accepted < 100, "the waiting dead letters do not fill `credits`");
        setup.consumer.wait_for(": dead letter:", accepted).await;
    }
    setup.wait_until_settled(0, 20).await;
    assert!(!setup.broker.try_publish(100, ACCOUNT, 0).await);

    set_policy(&mut setup, dead_letter_policy(&json!({ "overflow": "reject-publish" }))).await;
    eventually("the dead letters exceed the limit", async || setup.broker.dead_letters().await >= accepted).await;
    setup.broker.wait_for_ids("credits.dead", 0..accepted).await;
    // `credits` has room only once `credits.dead` has confirmed them.
    eventually("a good message is accepted", async || setup.broker.try_publish(100, ACCOUNT, 0).await).await;
    setup.database.wait_for("SELECT cents FROM accounts", 1).await;
}
