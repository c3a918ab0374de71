//! Detects log truncation under saved offsets, using OffsetForLeaderEpoch (KIP-320).
//!
//! A topic keeps its id when it is restored or recovered, but assigns the offsets of lost records again. A *log id* tells the two
//! apart: it is the topic id, followed by `@` and each partition's leader epoch if any partition was ever restored or recovered.

use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{BrokerId, OffsetForLeaderEpochRequest};
use storage::leader_epochs::{FIRST_RECOVERY_EPOCH, RECOVERY_GAP};

use super::Topic;
use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check_code, no_leader};
use crate::topic_name;

impl Topic {
    /// The id to save with offsets that are read after this description was fetched.
    pub fn log_id(&self) -> String {
        let epochs = self.partitions.iter().map(|it| it.leader_epoch.unwrap_or(0));
        if epochs.clone().all(|epoch| epoch < FIRST_RECOVERY_EPOCH) {
            return self.id.to_string();
        }
        let epochs: Vec<_> = epochs.map(|epoch| epoch.to_string()).collect();
        format!("{}@{}", self.id, epochs.join("."))
    }

    /// Whether a log id belongs to this topic, even if the topic was restored or recovered since.
    pub fn has_log_id(&self, log_id: &str) -> bool {
        log_id.split('@').next() == Some(&self.id.to_string())
    }
}

impl Cluster {
    /// Describes the records below `offsets` that a topic has lost since they were read under `log_id`; `None` if it has lost none.
    pub async fn lost_records(
        &self,
        topic: &Topic,
        log_id: &str,
        offsets: &[i64],
    ) -> Result<Option<String>, ClientError> {
        let epochs = log_id.split_once('@').map_or("", |(_, epochs)| epochs);
        let mut epochs = epochs.split('.').map(|epoch| epoch.parse().unwrap_or(0_i32));
        for (partition, next) in topic.partitions.iter().zip(offsets) {
            // Allow for ordinary elections while the records were read. A recovery raises the epoch by more than this.
            let last_epoch = epochs.next().unwrap_or(0).saturating_add(RECOVERY_GAP / 2);
            let last_epoch = last_epoch.max(FIRST_RECOVERY_EPOCH - 1);
            if partition.leader_epoch.is_some_and(|epoch| epoch <= last_epoch) {
                continue;
            }
            let end = self.end_of_epoch(&topic.name, partition.index, last_epoch).await?;
            if let Some(end) = end.filter(|end| end < next) {
                return Ok(Some(format!(
                    "{}-{} was restored or recovered, and lost the records that were read at offsets {end} to {}",
                    topic.name,
                    partition.index,
                    next - 1
                )));
            }
        }
        Ok(None)
    }

    /// The offset at which a partition continued after a recovery that has just happened.
    pub async fn recovered_end(&self, topic: &str, index: i32) -> Result<Option<i64>, ClientError> {
        let described = self.topic(topic).await?;
        match described
            .partitions
            .iter()
            .find(|it| it.index == index)
            .and_then(|it| it.leader_epoch)
        {
            Some(epoch) => self.end_of_epoch(topic, index, epoch - RECOVERY_GAP / 2).await,
            None => Ok(None),
        }
    }

    /// Returns the start offset of the first leader epoch after `epoch`, if any.
    async fn end_of_epoch(&self, topic: &str, index: i32, epoch: i32) -> Result<Option<i64>, ClientError> {
        let entry = OffsetForLeaderPartition::default()
            .with_partition(index)
            .with_leader_epoch(epoch);
        let entry = OffsetForLeaderTopic::default()
            .with_topic(topic_name(topic))
            .with_partitions(vec![entry]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(vec![entry]);
        let partition = (topic.to_owned(), index);
        self.retry(Effect::None, async || {
            let response = self.leader_of(&partition).await?.call(&request).await?;
            let found = response.topics.iter().flat_map(|it| &it.partitions).next();
            let found = found.ok_or_else(|| no_leader(&partition))?;
            check_code(found.error_code, format_args!("{topic}-{index}"))?;
            Ok(Some(found.end_offset).filter(|end| *end >= 0))
        })
        .await
    }
}
