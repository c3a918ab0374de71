//! ShareGroupDescribe 1, DescribeShareGroupOffsets 0–1, AlterShareGroupOffsets 0.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ApiKey, DescribeShareGroupOffsetsRequest, GroupId, ShareGroupDescribeRequest,
};

use super::groups::{GroupDescription, GroupMember, is_other_group_type};
use super::offsets::TopicPartition;
use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, ErrorCode, check_error_code, only_entry};
use crate::{str_bytes, topic_name};

/// A share group's progress in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareOffset {
    /// The share-partition start offset; `None` if delivery has not started.
    pub start: Option<i64>,
    /// Number of unprocessed records, if the broker reports it.
    pub lag: Option<i64>,
}

impl Cluster {
    /// Describes a share group. Returns `None` if no share group has this name.
    pub(super) async fn share_group(&self, name: &str) -> Result<Option<GroupDescription>, ClientError> {
        let connection = self.coordinator(name).await?;
        if connection
            .serves(ApiKey::ShareGroupDescribe)
            .is_none_or(|served| served.max < 1)
        {
            return Ok(None);
        }
        let request = ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(str_bytes(name))]);
        let found = only_entry(connection.call(&request).await?.groups, connection.peer(), name)?;
        if is_other_group_type(found.error_code) {
            return Ok(None);
        }
        check_error_code(found.error_code, &found.error_message, format_args!("group {name}"))?;
        let members = found.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter();
            let partitions = topics.flat_map(|topic| {
                let indexes = topic.partitions.iter();
                indexes.map(|index| (topic.topic_name.to_string(), *index))
            });
            GroupMember {
                id: member.member_id.to_string(),
                instance: None,
                client_id: member.client_id.to_string(),
                host: member.client_host.trim_start_matches('/').to_owned(),
                partitions: partitions.collect(),
            }
        });
        Ok(Some(GroupDescription {
            state: found.group_state.to_string(),
            kind: "share",
            assignor: found.assignor_name.to_string(),
            members: members.collect(),
        }))
    }

    /// Returns a share group's progress per partition. Both fields are `None` for a partition that returned an error.
    pub async fn share_offsets(&self, group: &str) -> Result<BTreeMap<TopicPartition, ShareOffset>, ClientError> {
        self.retry(Effect::None, async || {
            let connection = self.coordinator(group).await?;
            let entry = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(str_bytes(group)));
            let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![entry.with_topics(None)]);
            let found = only_entry(connection.call(&request).await?.groups, connection.peer(), group)?;
            let subject = &format!("the offsets of group {group}");
            check_error_code(found.error_code, &found.error_message, subject)?;
            let mut offsets = BTreeMap::new();
            for topic in &found.topics {
                for it in &topic.partitions {
                    let known = |value: i64| (value >= 0 && it.error_code == 0).then_some(value);
                    let (start, lag) = (known(it.start_offset), known(it.lag));
                    offsets.insert(
                        (topic.topic_name.to_string(), it.partition_index),
                        ShareOffset { start, lag },
                    );
                }
            }
            Ok(offsets)
        })
        .await
    }

    /// Resets the start offsets of an empty share group, creating the group if needed. Returns a result per partition.
    pub async fn set_share_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, Result<(), ErrorCode>>, ClientError> {
        let mut topics: BTreeMap<&str, Vec<AlterShareGroupOffsetsRequestPartition>> = BTreeMap::new();
        for ((topic, partition), offset) in offsets {
            let entry = AlterShareGroupOffsetsRequestPartition::default().with_partition_index(*partition);
            topics.entry(topic).or_default().push(entry.with_start_offset(*offset));
        }
        let topic = |(name, partitions)| {
            AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(topic_name(name))
                .with_partitions(partitions)
        };
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(GroupId(str_bytes(group)))
            .with_topics(topics.into_iter().map(topic).collect());
        // Setting offsets is idempotent.
        self.retry(Effect::None, async || {
            let response = self.coordinator(group).await?.call(&request).await?;
            let subject = &format!("group {group}");
            check_error_code(response.error_code, &response.error_message, subject)?;
            let mut outcomes = BTreeMap::new();
            for topic in &response.responses {
                for partition in &topic.partitions {
                    let code = ErrorCode(partition.error_code);
                    if code.is_refused_for_now() {
                        check_error_code(partition.error_code, &partition.error_message, subject)?;
                    }
                    let outcome = if code.0 == 0 { Ok(()) } else { Err(code) };
                    outcomes.insert((topic.topic_name.to_string(), partition.partition_index), outcome);
                }
            }
            Ok(outcomes)
        })
        .await
    }
}
