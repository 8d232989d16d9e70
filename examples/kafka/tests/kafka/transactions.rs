//! Producers that use Kafka's transactions.

use rdkafka::Offset;
use rdkafka::producer::Producer as _;

use crate::cluster::REQUEST_TIMEOUT;
use crate::setup::{DEAD_LETTERS, Setup};

#[tokio::test]
#[ignore = "needs Apache Kafka: run `tests/engines kafka`"]
async fn only_committed_records_take_effect_and_the_position_passes_markers() {
    let mut setup = Setup::on_kafka().await;
    let mut consumer = setup.start_consumer_with_ledger().await;
    let (plain, shop) = (setup.producer.clone(), setup.cluster.transactional_producer());

    // Each amount is its record's offset. The markers are at 2, 5 and 8.
    setup.producer = shop.clone();
    shop.begin_transaction().unwrap();
    setup.publish_amounts(0, [0, 1]).await;
    shop.commit_transaction(REQUEST_TIMEOUT).unwrap();
    setup.wait_for_position(0, 2).await;

    shop.begin_transaction().unwrap();
    setup.publish_amounts(0, [3, 4]).await;
    shop.abort_transaction(REQUEST_TIMEOUT).unwrap();
    setup.wait_for_position(0, 5).await;
    assert_eq!(setup.amounts(0).await, [0, 1]);

    // An open transaction also holds back the records of other producers, and the high watermark that the client sees.
    shop.begin_transaction().unwrap();
    setup.publish_amounts(0, [6]).await;
    setup.producer = plain;
    setup.publish_amounts(0, [7]).await;
    assert_eq!(setup.cluster.watermarks(0), (0, 6));

    // The consumer has fetched from partition 0 again by the time that it has read partition 1 twice.
    for offset in [0, 1] {
        setup.publish_amounts(1, [1]).await;
        setup.wait_for_position(1, offset).await;
    }
    consumer.terminate().await;
    setup.wait_for_position(0, 5).await;
    assert_eq!(setup.amounts(0).await, [0, 1]);

    consumer.start_until("resumes at").await;
    shop.commit_transaction(REQUEST_TIMEOUT).unwrap();
    setup.wait_for_position(0, 8).await;
    assert_eq!(setup.amounts(0).await, [0, 1, 6, 7]);
    consumer.terminate().await;
    setup.wait_for_group_offsets(&[Offset::Offset(9)]).await;
}

#[tokio::test]
#[ignore = "needs Apache Kafka: run `tests/engines kafka`"]
async fn deleting_records_up_to_a_marker_does_not_stop_the_consumer() {
    let mut setup = Setup::on_kafka().await;
    let mut consumer = setup.start_consumer_with_ledger().await;
    setup.producer = setup.cluster.transactional_producer();
    setup.producer.begin_transaction().unwrap();
    for partition in 0..4 {
        setup.publish_amounts(partition, [1]).await;
    }
    setup.producer.commit_transaction(REQUEST_TIMEOUT).unwrap();
    setup.producer.begin_transaction().unwrap();
    setup.publish_amounts(1, [2]).await;
    setup.producer.abort_transaction(REQUEST_TIMEOUT).unwrap();
    for (partition, marker) in [(0, 1), (1, 3), (2, 1), (3, 1)] {
        setup.wait_for_position(partition, marker).await;
    }
    consumer.terminate().await;

    // Partitions 2 and 3 are as if the consumer had died just before it passed their markers. Only 2 keeps its marker.
    let rewind = "UPDATE processed_messages_positions SET number = 0 WHERE entity IN ('credits/2', 'credits/3')";
    setup.database.execute(rewind).await;
    for (partition, offset) in [(0, 2), (1, 4), (2, 1), (3, 2)] {
        setup.cluster.delete_records_before(partition, offset).await;
    }
    consumer.start_until("3/1: dead letter: ").await;

    setup.producer = setup.cluster.producer_config().create().unwrap();
    for (partition, offset) in [(0, 2), (1, 4), (2, 2), (3, 2)] {
        setup.publish_amounts(partition, [3]).await;
        setup.wait_for_position(partition, offset).await;
        assert_eq!(setup.amounts(partition).await, [1, 3], "partition {partition}");
    }
    assert_eq!(setup.database.number(DEAD_LETTERS).await, 1);
}
