//! What the guide says about the defaults of Kafka and rdkafka.

use std::time::Duration;

use rdkafka::Offset;

use crate::setup::Setup;

#[tokio::test]
#[ignore = "needs Apache Kafka: run `tests/engines kafka`"]
async fn records_expire_after_a_week_and_seeking_to_an_expired_offset_skips_the_rest() {
    let setup = Setup::on_kafka().await;
    let week = Duration::from_hours(7 * 24);
    assert_eq!(setup.cluster.topic_setting("retention.ms").await, week.as_millis().to_string());

    setup.publish_amounts(0, 0..3).await;
    setup.cluster.delete_records_before(0, 1).await;
    assert_eq!(setup.cluster.watermarks(0), (1, 3));
    assert_eq!(setup.cluster.read(0, Offset::Beginning), [1, 2]);
    assert_eq!(setup.cluster.read(0, Offset::Offset(0)), [0; 0]);
}
