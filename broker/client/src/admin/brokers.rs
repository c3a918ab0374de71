//! Replica placement and cluster membership: AlterPartitionReassignments 0, ListPartitionReassignments 0,
//! UnregisterBroker 0, ElectLeaders 2.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest, ListPartitionReassignmentsRequest,
    UnregisterBrokerRequest,
};

use super::deleted_topics::IfDeleted;
use super::offsets::TopicPartition;
use super::tie_breakers::{TIE_BREAKER_TAG, TieBreakerChange};
use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check_code, check_error_code};
use crate::topic_name;

/// The tagged field of an unclean ElectLeaders request that makes Weir accept data loss. It holds the id (i32) of the
/// surviving broker, whose logs become authoritative.
pub const SURVIVOR_TAG: i32 = 10_003;

const UNCLEAN_ELECTION: i8 = 1;

impl Cluster {
    /// Unclean recovery (Weir only): restarts partitions that have lost their quorum from the logs of `survivor`.
    /// Records that only other replicas have are lost.
    pub async fn recover(&self, topic: &str, partitions: &[i32], survivor: i32) -> Result<(), ClientError> {
        let named = TopicPartitions::default()
            .with_topic(topic_name(topic))
            .with_partitions(partitions.to_vec());
        let request = ElectLeadersRequest::default()
            .with_election_type(UNCLEAN_ELECTION)
            .with_timeout_ms(self.timeout_ms())
            .with_topic_partitions(Some(vec![named]))
            .with_unknown_tagged_field(SURVIVOR_TAG, survivor.to_be_bytes().to_vec().into());
        self.retry(Effect::Change, async || {
            let response = self.controller().await?.call(&request).await?;
            check_code(response.error_code, format_args!("topic {topic}"))?;
            let topics = response.replica_election_results.iter();
            for partition in topics.flat_map(|it| &it.partition_result) {
                let subject = format_args!("{topic}-{}", partition.partition_id);
                check_error_code(partition.error_code, &partition.error_message, subject)?;
            }
            Ok(())
        })
        .await
    }

    /// Starts reassigning partitions to these replicas, the preferred leader first. Does not wait for completion.
    pub async fn reassign(&self, targets: &[(TopicPartition, Vec<i32>)]) -> Result<(), ClientError> {
        self.start_reassignment(targets, None, IfDeleted::Fail).await
    }

    /// Like [`Cluster::reassign`], but can change the partitions' tie-breakers and skip deleted topics.
    pub async fn start_reassignment(
        &self,
        targets: &[(TopicPartition, Vec<i32>)],
        change: Option<TieBreakerChange>,
        if_deleted: IfDeleted,
    ) -> Result<(), ClientError> {
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for ((topic, index), replicas) in targets {
            let replicas = replicas.iter().copied().map(BrokerId).collect();
            let partition = ReassignablePartition::default()
                .with_partition_index(*index)
                .with_replicas(Some(replicas));
            topics.entry(topic).or_default().push(partition);
        }
        let topic = |(name, partitions)| {
            ReassignableTopic::default()
                .with_name(topic_name(name))
                .with_partitions(partitions)
        };
        let tagged = change.map(|change| (TIE_BREAKER_TAG, change.encode()));
        let request = AlterPartitionReassignmentsRequest::default()
            .with_unknown_tagged_fields(tagged.into_iter().collect())
            .with_timeout_ms(self.timeout_ms())
            .with_topics(topics.into_iter().map(topic).collect());
        self.retry(Effect::Change, async || {
            let response = self.controller().await?.call(&request).await?;
            check_error_code(
                response.error_code,
                &response.error_message,
                "the partition reassignment",
            )?;
            for topic in &response.responses {
                for partition in topic.partitions.iter().filter(|it| !if_deleted.skips(it.error_code)) {
                    let subject = format_args!("{}-{}", *topic.name, partition.partition_index);
                    check_error_code(partition.error_code, &partition.error_message, subject)?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Returns the partitions being reassigned, each with the replicas being removed.
    pub async fn reassigned(&self) -> Result<BTreeMap<TopicPartition, Vec<i32>>, ClientError> {
        let all = self.ongoing_reassignments().await?.into_iter();
        Ok(all
            .map(|(name, it)| (name, it.removing_replicas.iter().map(|id| id.0).collect()))
            .collect())
    }

    pub(super) async fn ongoing_reassignments(
        &self,
    ) -> Result<BTreeMap<TopicPartition, OngoingPartitionReassignment>, ClientError> {
        let request = ListPartitionReassignmentsRequest::default()
            .with_timeout_ms(self.timeout_ms())
            .with_topics(None);
        self.retry(Effect::None, async || {
            let response = self.controller().await?.call(&request).await?;
            check_error_code(
                response.error_code,
                &response.error_message,
                "the partition reassignments",
            )?;
            let mut ongoing = BTreeMap::new();
            for topic in response.topics {
                for it in topic.partitions {
                    ongoing.insert((topic.name.to_string(), it.partition_index), it);
                }
            }
            Ok(ongoing)
        })
        .await
    }

    /// Removes a stopped broker from the cluster.
    pub async fn unregister(&self, broker: i32) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(broker));
        self.retry(Effect::Change, async || {
            let response = self.controller().await?.call(&request).await?;
            check_error_code(
                response.error_code,
                &response.error_message,
                format_args!("broker {broker}"),
            )
        })
        .await
    }
}
