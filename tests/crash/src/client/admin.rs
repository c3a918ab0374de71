//! Topic administration and InitProducerId.

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, InitProducerIdRequest, MetadataRequest,
    ProducerId,
};
use uuid::Uuid;

use super::error::{check, omitted};
use super::{ClientError, Connection, str_bytes, topic_name};

const TIMEOUT_MS: i32 = 30_000;

/// A topic to be created.
#[derive(Debug, Clone)]
pub struct NewTopic<'a> {
    pub name: &'a str,
    pub partitions: i32,
    /// Topic config overrides.
    pub configs: &'a [(&'a str, &'a str)],
}

/// A topic as Metadata describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDescription {
    pub name: String,
    /// Nil if the broker's Metadata version has no topic ids.
    pub id: Uuid,
    /// Index, error code and leader (−1 for none) of each partition, sorted by index.
    pub partitions: Vec<(i32, i16, i32)>,
}

/// Producer id and epoch of an idempotent producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerIdentity {
    pub id: i64,
    pub epoch: i16,
}

impl Connection {
    /// Creates a topic with the default replication factor. Returns its id, or nil if the CreateTopics version has
    /// none.
    pub fn create_topic(&mut self, topic: &NewTopic<'_>) -> Result<Uuid, ClientError> {
        let configs = topic.configs.iter().map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(str_bytes(name))
                .with_value(Some(str_bytes(value)))
        });
        let topic_request = CreatableTopic::default()
            .with_name(topic_name(topic.name))
            .with_num_partitions(topic.partitions)
            .with_replication_factor(-1)
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic_request])
            .with_timeout_ms(TIMEOUT_MS);
        let response = self.call(&request)?;
        let result = (response.topics.iter().find(|result| result.name.as_str() == topic.name))
            .ok_or_else(|| omitted("CreateTopics", topic.name))?;
        check(
            "CreateTopics",
            topic.name,
            result.error_code,
            result.error_message.as_deref(),
        )?;
        Ok(result.topic_id)
    }

    pub fn delete_topic(&mut self, name: &str) -> Result<(), ClientError> {
        let state = DeleteTopicState::default().with_name(Some(topic_name(name)));
        let request = DeleteTopicsRequest::default()
            .with_topics(vec![state])
            .with_timeout_ms(TIMEOUT_MS);
        let response = self.call(&request)?;
        let result = response
            .responses
            .first()
            .ok_or_else(|| omitted("DeleteTopics", name))?;
        check("DeleteTopics", name, result.error_code, result.error_message.as_deref())
    }

    /// Increases a topic's partition count to `count`.
    pub fn create_partitions(&mut self, name: &str, count: i32) -> Result<(), ClientError> {
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name(name))
            .with_count(count)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(TIMEOUT_MS);
        let response = self.call(&request)?;
        let result = response
            .results
            .first()
            .ok_or_else(|| omitted("CreatePartitions", name))?;
        check(
            "CreatePartitions",
            name,
            result.error_code,
            result.error_message.as_deref(),
        )
    }

    /// Describes the named topics, or all, without auto-creation. Unknown topics are omitted.
    pub fn describe_topics(&mut self, names: Option<&[&str]>) -> Result<Vec<TopicDescription>, ClientError> {
        const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
        let topics = names.map(|names| {
            let one = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
            names.iter().map(one).collect()
        });
        let request = MetadataRequest::default()
            .with_topics(topics)
            .with_allow_auto_topic_creation(false);
        let response = self.call(&request)?;
        let mut described = Vec::new();
        for topic in response.topics {
            let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
            if topic.error_code == UNKNOWN_TOPIC_OR_PARTITION {
                continue;
            }
            check("Metadata", &name, topic.error_code, None)?;
            let mut partitions: Vec<_> = (topic.partitions.iter())
                .map(|partition| (partition.partition_index, partition.error_code, partition.leader_id.0))
                .collect();
            partitions.sort_unstable();
            described.push(TopicDescription {
                name,
                id: topic.topic_id,
                partitions,
            });
        }
        Ok(described)
    }

    /// Allocates an id for a new idempotent producer.
    pub fn init_producer_id(&mut self) -> Result<ProducerIdentity, ClientError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(TIMEOUT_MS)
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1);
        let response = self.call(&request)?;
        check("InitProducerId", "a new producer", response.error_code, None)?;
        Ok(ProducerIdentity {
            id: response.producer_id.0,
            epoch: response.producer_epoch,
        })
    }
}
