//! CreateTopics 2–7, DeleteTopics 1–6, CreatePartitions 0–3, and topic descriptions from Metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, metadata_response,
};
use uuid::Uuid;

use super::offsets::TopicPartition;
use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, ErrorCode, check_code, check_error_code, only_entry};
use crate::{str_bytes, topic_name};

/// A planned leader change takes less than this.
const LEADER_CHANGE_WAIT: Duration = Duration::from_millis(500);

/// A topic to be created.
#[derive(Debug, Clone, Default)]
pub struct NewTopic {
    pub name: String,
    /// `None` uses the cluster default.
    pub partitions: Option<i32>,
    /// `None` uses the cluster default.
    pub replication_factor: Option<i16>,
    /// Topic-level config overrides.
    pub configs: Vec<(String, String)>,
}

/// The result of creating a topic, or of validating its creation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    /// Nil if the broker does not report topic ids.
    pub id: Uuid,
    /// The partition count, if the broker reports it.
    pub partitions: Option<i32>,
    /// `None` if the broker does not report it.
    pub replication_factor: Option<i16>,
}

/// A topic's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    /// Nil if the broker does not report topic ids.
    pub id: Uuid,
    pub is_internal: bool,
    /// Sorted by index.
    pub partitions: Vec<Partition>,
}

/// A partition's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partition {
    pub index: i32,
    pub leader: Option<i32>,
    /// `None` if there is no leader or the broker does not report epochs.
    pub leader_epoch: Option<i32>,
    /// Broker ids, the preferred leader first.
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// The offline replicas.
    pub offline: Vec<i32>,
}

impl Cluster {
    /// Creates a topic, or only validates the request.
    pub async fn create_topic(&self, topic: &NewTopic, validate_only: bool) -> Result<CreatedTopic, ClientError> {
        let config = |(name, value): &(String, String)| {
            CreatableTopicConfig::default()
                .with_name(str_bytes(name))
                .with_value(Some(str_bytes(value)))
        };
        let entry = CreatableTopic::default()
            .with_name(topic_name(&topic.name))
            .with_num_partitions(topic.partitions.unwrap_or(-1))
            .with_replication_factor(topic.replication_factor.unwrap_or(-1))
            .with_configs(topic.configs.iter().map(config).collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![entry])
            .with_timeout_ms(self.timeout_ms())
            .with_validate_only(validate_only);
        let effect = if validate_only { Effect::None } else { Effect::Change };
        self.retry(effect, async || {
            let connection = self.controller().await?;
            let response = connection.call(&request).await?;
            let result = only_entry(response.topics, connection.peer(), &topic.name)?;
            check_error_code(
                result.error_code,
                &result.error_message,
                format_args!("topic {}", topic.name),
            )?;
            Ok(CreatedTopic {
                id: result.topic_id,
                partitions: Some(result.num_partitions).filter(|count| *count > 0),
                replication_factor: Some(result.replication_factor).filter(|count| *count > 0),
            })
        })
        .await
    }

    /// Deletes topics. Returns one result per name, in order.
    pub async fn delete_topics(&self, names: &[&str]) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let mut outcomes = Vec::with_capacity(names.len());
        for name in names {
            outcomes.push(self.delete_topic(name).await);
        }
        Ok(outcomes)
    }

    async fn delete_topic(&self, name: &str) -> Result<(), ClientError> {
        self.retry(Effect::Change, async || {
            let connection = self.controller().await?;
            let request = DeleteTopicsRequest::default().with_timeout_ms(self.timeout_ms());
            let request = match connection.version::<DeleteTopicsRequest>()? {
                6.. => request.with_topics(vec![DeleteTopicState::default().with_name(Some(topic_name(name)))]),
                _ => request.with_topic_names(vec![topic_name(name)]),
            };
            let response = connection.call(&request).await?;
            let result = only_entry(response.responses, connection.peer(), name)?;
            check_error_code(result.error_code, &result.error_message, format_args!("topic {name}"))
        })
        .await
    }

    /// Increases a topic's partition count to `count`, or only validates the request.
    pub async fn create_partitions(&self, name: &str, count: i32, validate_only: bool) -> Result<(), ClientError> {
        let entry = CreatePartitionsTopic::default()
            .with_name(topic_name(name))
            .with_count(count)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![entry])
            .with_timeout_ms(self.timeout_ms())
            .with_validate_only(validate_only);
        self.retry(Effect::Change, async || {
            let connection = self.controller().await?;
            let response = connection.call(&request).await?;
            let result = only_entry(response.results, connection.peer(), name)?;
            check_error_code(result.error_code, &result.error_message, format_args!("topic {name}"))
        })
        .await
    }

    /// Returns all topics, sorted by name.
    pub async fn topics(&self) -> Result<Vec<Topic>, ClientError> {
        let response = self
            .retry(Effect::None, async || self.metadata(None, false).await)
            .await?;
        let named = response.topics.into_iter().filter(|topic| topic.name.is_some());
        let mut topics: Vec<Topic> = named.map(convert_topic).collect();
        topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// Lists the topics again after a pause if a partition has no leader, because it may only be changing its leader.
    pub async fn relist_if_leaderless(&self, listed: &mut Vec<Topic>) -> Result<(), ClientError> {
        let mut partitions = listed.iter().flat_map(|topic| &topic.partitions);
        if partitions.any(|it| it.leader.is_none()) {
            tokio::time::sleep(LEADER_CHANGE_WAIT).await;
            *listed = self.topics().await?;
        }
        Ok(())
    }

    /// All partitions of all topics.
    pub async fn partitions(&self) -> Result<BTreeSet<TopicPartition>, ClientError> {
        let topics = self.topics().await?;
        let partitions = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.index)));
        Ok(partitions.collect())
    }

    /// Returns the current partition counts. Omits topics that return an error.
    pub async fn partition_counts(&self, topics: &[&str]) -> Result<BTreeMap<String, i32>, ClientError> {
        let response = self.metadata(Some(topics), false).await?;
        let existing = response.topics.iter().filter(|topic| topic.error_code == 0);
        let count = |topic: &MetadataResponseTopic| {
            let name = topic.name.as_ref()?.to_string();
            Some((name, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)))
        };
        Ok(existing.filter_map(count).collect())
    }

    /// Describes a topic without auto-creating it.
    pub async fn topic(&self, name: &str) -> Result<Topic, ClientError> {
        self.topic_metadata(name, false).await
    }

    /// Describes a topic, allowing the broker to auto-create it.
    pub async fn topic_or_create(&self, name: &str) -> Result<Topic, ClientError> {
        self.topic_metadata(name, true).await
    }

    async fn topic_metadata(&self, name: &str, create: bool) -> Result<Topic, ClientError> {
        self.retry(Effect::None, async || {
            let response = self.metadata(Some(&[name]), create).await?;
            let found = only_entry(response.topics, "the broker", name)?;
            check_code(found.error_code, format_args!("topic {name}"))?;
            Ok(Topic {
                name: name.to_owned(),
                ..convert_topic(found)
            })
        })
        .await
    }

    /// Waits until a new topic has this many partitions, each with a leader. Fails if the retries time out.
    pub async fn await_leaders(&self, name: &str, partitions: usize) -> Result<(), ClientError> {
        let unknown = |error: &ClientError| error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        self.retry(Effect::None, async || match self.topic(name).await {
            Ok(topic)
                if topic.partitions.len() >= partitions && topic.partitions.iter().all(|it| it.leader.is_some()) =>
            {
                Ok(())
            }
            Err(error) if !unknown(&error) => Err(error),
            _ => Err(ClientError::NoLeader {
                subject: format!("topic {name}"),
            }),
        })
        .await
    }
}

fn convert_topic(found: metadata_response::MetadataResponseTopic) -> Topic {
    let ids = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    let mut partitions: Vec<Partition> = (found.partitions.iter())
        .map(|partition| Partition {
            index: partition.partition_index,
            leader: Some(partition.leader_id.0).filter(|id| *id >= 0),
            leader_epoch: Some(partition.leader_epoch).filter(|epoch| *epoch >= 0 && partition.leader_id.0 >= 0),
            replicas: ids(&partition.replica_nodes),
            isr: ids(&partition.isr_nodes),
            offline: ids(&partition.offline_replicas),
        })
        .collect();
    partitions.sort_unstable_by_key(|partition| partition.index);
    Topic {
        name: found.name.as_ref().map(|name| name.to_string()).unwrap_or_default(),
        id: found.topic_id,
        is_internal: found.is_internal,
        partitions,
    }
}
