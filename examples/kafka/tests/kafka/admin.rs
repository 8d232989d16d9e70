//! What an administrator does to a cluster, and sees of it. The mock does not support these requests.

use rdkafka::admin::{AdminClient, AdminOptions, NewPartitions, NewTopic, ResourceSpecifier, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaError;
use rdkafka::{Message as _, Offset, TopicPartitionList};
use servers::eventually;

use crate::cluster::{Cluster, PARTITIONS, REQUEST_TIMEOUT, TOPIC};

fn options() -> AdminOptions {
    AdminOptions::new().request_timeout(Some(REQUEST_TIMEOUT)).operation_timeout(Some(REQUEST_TIMEOUT))
}

impl Cluster {
    fn admin(&self) -> AdminClient<DefaultClientContext> {
        self.config().create().unwrap()
    }

    /// Returns a client with rdkafka's defaults, outside the consumer's group.
    fn reader(&self) -> BaseConsumer {
        self.config().set("group.id", "reader").set("enable.partition.eof", "true").create().unwrap()
    }

    /// Removes what an earlier test left. Its consumers stay in the group until their sessions time out.
    pub(crate) async fn clear(&self) {
        let admin = self.admin();
        let topics = admin.inner().fetch_metadata(None, REQUEST_TIMEOUT).unwrap().topics().len();
        if topics > 0 {
            self.wait_for_members(0).await;
            self.delete_topic().await;
        }
    }

    pub(crate) async fn create_topic(&self, settings: &[(&str, &str)]) {
        let topic =
            NewTopic { config: settings.to_vec(), ..NewTopic::new(TOPIC, PARTITIONS, TopicReplication::Fixed(1)) };
        self.admin().create_topics([&topic], &options()).await.unwrap().remove(0).unwrap();
        self.wait_for_partitions(PARTITIONS).await;
    }

    pub(crate) async fn delete_topic(&self) {
        self.admin().delete_topics(&[TOPIC], &options()).await.unwrap().remove(0).unwrap();
        self.wait_for_partitions(0).await;
    }

    pub(crate) async fn grow_topic(&self, partitions: i32) {
        let request = NewPartitions::new(TOPIC, partitions.try_into().unwrap());
        self.admin().create_partitions([&request], &options()).await.unwrap().remove(0).unwrap();
        self.wait_for_partitions(partitions).await;
    }

    /// The controller confirms a change before the broker has learned of it.
    async fn wait_for_partitions(&self, count: i32) {
        let admin = self.admin();
        eventually(&format!("the topic has {count} partitions"), async || {
            let metadata = admin.inner().fetch_metadata(Some(TOPIC), REQUEST_TIMEOUT).unwrap();
            metadata.topics()[0].partitions().len().try_into() == Ok(count)
        })
        .await;
        let reader = self.reader();
        for partition in 0..count {
            let answers = async || reader.fetch_watermarks(TOPIC, partition, REQUEST_TIMEOUT).is_ok();
            eventually(&format!("partition {partition} answers"), answers).await;
        }
    }

    pub(crate) async fn delete_records_before(&self, partition: i32, offset: i64) {
        let deleted = self.admin().delete_records(&list(partition, Offset::Offset(offset)), &options()).await.unwrap();
        assert_eq!(deleted.elements()[0].offset(), Offset::Offset(offset));
    }

    pub(crate) async fn topic_setting(&self, name: &str) -> String {
        let mut topics = self.admin().describe_configs([&ResourceSpecifier::Topic(TOPIC)], &options()).await.unwrap();
        topics.remove(0).unwrap().get(name).unwrap().value.clone().unwrap()
    }

    pub(crate) fn watermarks(&self, partition: i32) -> (i64, i64) {
        self.reader().fetch_watermarks(TOPIC, partition, REQUEST_TIMEOUT).unwrap()
    }

    /// Returns the offsets of the records that a client with rdkafka's defaults reads, up to the partition's end.
    pub(crate) fn read(&self, partition: i32, start: Offset) -> Vec<i64> {
        let reader = self.reader();
        reader.assign(&list(partition, start)).unwrap();
        let received = reader.iter().take_while(|received| !matches!(received, Err(KafkaError::PartitionEOF(_))));
        received.map(|message| message.unwrap().offset()).collect()
    }

    /// Waits until the partitions are divided among this many consumers.
    pub(crate) async fn wait_for_members(&self, count: usize) {
        let admin = self.admin();
        eventually(&format!("the group has {count} members"), async || {
            let Ok(list) = admin.inner().fetch_group_list(Some("billing"), REQUEST_TIMEOUT) else { return false };
            let Some(group) = list.groups().first() else { return count == 0 };
            matches!(group.state(), "Stable" | "Empty") && group.members().len() == count
        })
        .await;
    }
}

fn list(partition: i32, offset: Offset) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(TOPIC, partition, offset).unwrap();
    list
}
