//! Topics that are compacted, gain partitions or lose records.

use std::time::Duration;

use rdkafka::Offset;
use rdkafka::producer::FutureRecord;
use servers::eventually;

use crate::cluster::{PARTITIONS, TOPIC};
use crate::ledger::credit;
use crate::setup::{DEAD_LETTERS, Setup};

/// Publishes to partition 0. The time is in seconds, and a record without an amount is a tombstone.
async fn publish_keyed(setup: &Setup, time: i64, key: &str, cents: Option<i64>) {
    let payload = cents.map(|cents| credit(0, cents));
    let record = FutureRecord::to(TOPIC).partition(0).key(key).timestamp(time * 1000);
    setup.producer.send(FutureRecord { payload: payload.as_ref(), ..record }, Duration::ZERO).await.unwrap();
}

#[tokio::test]
#[ignore = "needs Apache Kafka: run `tests/engines kafka`"]
async fn a_compacted_topic_is_read_across_its_gaps() {
    let mut setup = Setup::on_kafka().await;
    // Only closed segments are compacted. A record closes one if it is over a second newer than the segment's first.
    let settings = [("cleanup.policy", "compact"), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0")];
    setup.cluster.delete_topic().await;
    setup.cluster.create_topic(&settings).await;
    setup.producer = setup.cluster.producer_config().create().unwrap();

    let mut consumer = setup.start_consumer_with_ledger().await;
    publish_keyed(&setup, 1, "a", Some(0)).await;
    setup.wait_for_position(0, 0).await;
    consumer.terminate().await;

    // Each amount is its record's offset. The consumer resumes at 1, which is in the first gap.
    for (key, cents) in [("a", Some(1)), ("b", Some(2)), ("a", Some(3)), ("c", Some(4)), ("b", None), ("c", Some(6))] {
        publish_keyed(&setup, 1, key, cents).await;
    }
    publish_keyed(&setup, 3, "a", None).await;
    eventually("the log is compacted", async || setup.cluster.read(0, Offset::Beginning) == [3, 5, 6, 7]).await;

    consumer.start();
    setup.wait_for_position(0, 7).await;
    assert_eq!(setup.amounts(0).await, [0, 3, 6]);
    assert_eq!(setup.database.number(DEAD_LETTERS).await, 0);
}

#[tokio::test]
#[ignore = "needs Apache Kafka: run `tests/engines kafka`"]
async fn added_partitions_are_read_from_their_beginning() {
    let mut setup = Setup::on_kafka().await;
    let mut consumer = setup.start_consumer_with_ledger().await;
    setup.publish_amounts(0, [1]).await;
    setup.wait_for_position(0, 0).await;

    // The pause ensures that the new partition has records before the consumer learns of it.
    consumer.signal("STOP").await;
    setup.cluster.grow_topic(PARTITIONS + 1).await;
    setup.producer = setup.cluster.producer_config().create().unwrap();
    setup.publish_amounts(PARTITIONS, [1, 2]).await;
    consumer.signal("CONT").await;
    setup.wait_for_position(PARTITIONS, 1).await;

    setup.publish_amounts(0, [2]).await;
    setup.wait_for_position(0, 1).await;
    assert_eq!([setup.amounts(0).await, setup.amounts(PARTITIONS).await], [[1, 2], [1, 2]]);
}

#[tokio::test]
#[ignore = "needs Apache Kafka: run `tests/engines kafka`"]
async fn records_that_are_deleted_ahead_of_a_running_consumer_stop_it() {
    let setup = Setup::on_kafka().await;
    let mut consumer = setup.start_consumer_with_ledger().await;
    setup.publish_amounts(0, [0]).await;
    setup.wait_for_position(0, 0).await;

    // A fetch that was already waiting at the broker may still return the first of these.
    consumer.signal("STOP").await;
    setup.publish_amounts(0, 1..10).await;
    setup.cluster.delete_records_before(0, 8).await;
    consumer.signal("CONT").await;
    assert!(!consumer.wait().await.success());
    let mut expected = setup.amounts(0).await;
    let report = format!("partition 0 of `credits`: offsets {} to 7 expired unread", expected.len());
    assert_eq!(consumer.count(&report), 1);

    setup.follow_advice(&consumer).await;
    consumer.start();
    setup.wait_for_position(0, 9).await;
    expected.extend([8, 9]);
    assert_eq!(setup.amounts(0).await, expected);
}
