//! ListGroups 0–5, DescribeGroups 0–6, ConsumerGroupDescribe 0–1, OffsetFetch 1–9, OffsetCommit 2–9, DeleteGroups 0–2.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, GroupId, ListGroupsRequest,
    OffsetCommitRequest, OffsetFetchRequest,
};

use super::offsets::TopicPartition;
use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, ErrorCode, check_code, check_error_code, only_entry};
use crate::member::{Generation, decode_assignment};
use crate::{str_bytes, topic_name};

/// An entry of a ListGroups response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    pub name: String,
    /// `None` if the broker does not report group states.
    pub state: Option<String>,
    /// The group type, such as `classic` or `consumer`, if the broker reports it.
    pub kind: Option<String>,
    /// For example `consumer` or `connect`; empty for a group that only commits offsets.
    pub protocol_type: String,
    /// The coordinator's broker id.
    pub coordinator: i32,
}

/// A group and its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    pub state: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    /// The partition assignment strategy.
    pub assignor: String,
    pub members: Vec<GroupMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    pub client_id: String,
    pub host: String,
    /// The assigned partitions.
    pub partitions: Vec<TopicPartition>,
}

/// A group's committed offset for a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The next offset to read.
    pub offset: i64,
    /// The metadata string committed with the offset.
    pub metadata: String,
}

impl Cluster {
    /// Lists the groups of all brokers, sorted by name.
    pub async fn groups(&self) -> Result<Vec<ListedGroup>, ClientError> {
        self.metadata(Some(&[]), false).await?;
        let mut groups = Vec::new();
        for node in self.nodes().await {
            let response = self.retry(Effect::None, async || {
                let connection = self.broker(node.id).await?;
                let response = connection.call(&ListGroupsRequest::default()).await?;
                check_code(response.error_code, format_args!("the groups of broker {}", node.id))?;
                Ok(response)
            });
            let non_empty = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
            groups.extend(response.await?.groups.iter().map(|group| ListedGroup {
                name: group.group_id.to_string(),
                state: non_empty(&group.group_state),
                kind: non_empty(&group.group_type),
                protocol_type: group.protocol_type.to_string(),
                coordinator: node.id,
            }));
        }
        groups.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(groups)
    }

    /// Describes a group of any type. Fails with `GROUP_ID_NOT_FOUND` if it does not exist.
    pub async fn group(&self, name: &str) -> Result<GroupDescription, ClientError> {
        self.retry(Effect::None, async || {
            if let Some(group) = self.share_group(name).await? {
                return Ok(group);
            }
            let connection = self.coordinator(name).await?;
            if connection.serves(ApiKey::ConsumerGroupDescribe).is_some() {
                match self.consumer_group(name).await {
                    Err(error) if error.code().is_some_and(|code| is_other_group_type(code.0)) => {}
                    response => return response,
                }
            }
            if let Some(group) = self.streams_group(name).await? {
                return Ok(group);
            }
            let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(str_bytes(name))]);
            let response = connection.call(&request).await?;
            let found = only_entry(response.groups, connection.peer(), name)?;
            check_error_code(found.error_code, &found.error_message, format_args!("group {name}"))?;
            if found.group_state.as_str() == "Dead" {
                check_code(ErrorCode::GROUP_ID_NOT_FOUND.0, format_args!("group {name}"))?;
            }
            let members = found.members.iter().map(|member| GroupMember {
                id: member.member_id.to_string(),
                instance: member.group_instance_id.as_ref().map(|name| name.to_string()),
                client_id: member.client_id.to_string(),
                host: member.client_host.trim_start_matches('/').to_owned(),
                // Assignments are opaque to the broker. Only the consumer format is decoded.
                partitions: decode_assignment(&member.member_assignment).unwrap_or_default(),
            });
            Ok(GroupDescription {
                state: found.group_state.to_string(),
                kind: "classic",
                assignor: found.protocol_data.to_string(),
                members: members.collect(),
            })
        })
        .await
    }

    async fn consumer_group(&self, name: &str) -> Result<GroupDescription, ClientError> {
        let connection = self.coordinator(name).await?;
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(str_bytes(name))]);
        let response = connection.call(&request).await?;
        let found = only_entry(response.groups, connection.peer(), name)?;
        check_error_code(found.error_code, &found.error_message, format_args!("group {name}"))?;
        let members = found.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter();
            let partitions = topics.flat_map(|topic| {
                let name = topic.topic_name.to_string();
                topic.partitions.iter().map(move |partition| (name.clone(), *partition))
            });
            GroupMember {
                id: member.member_id.to_string(),
                instance: member.instance_id.as_ref().map(|name| name.to_string()),
                client_id: member.client_id.to_string(),
                host: member.client_host.trim_start_matches('/').to_owned(),
                partitions: partitions.collect(),
            }
        });
        Ok(GroupDescription {
            state: found.group_state.to_string(),
            kind: "consumer",
            assignor: found.assignor_name.to_string(),
            members: members.collect(),
        })
    }

    /// Returns all committed offsets of a group.
    pub async fn committed(&self, group: &str) -> Result<BTreeMap<TopicPartition, Committed>, ClientError> {
        self.retry(Effect::None, async || {
            let connection = self.coordinator(group).await?;
            let request = match connection.version::<OffsetFetchRequest>()? {
                8.. => {
                    let entry = OffsetFetchRequestGroup::default()
                        .with_group_id(GroupId(str_bytes(group)))
                        .with_topics(None);
                    OffsetFetchRequest::default().with_groups(vec![entry])
                }
                _ => OffsetFetchRequest::default()
                    .with_group_id(GroupId(str_bytes(group)))
                    .with_topics(None),
            };
            let response = connection.call(&request).await?;
            let mut committed = BTreeMap::new();
            let mut insert = |(topic, partition): (&str, i32), offset: i64, metadata: Option<&str>, code: i16| {
                check_code(
                    code,
                    format_args!("the offset of group {group} for {topic}-{partition}"),
                )?;
                if offset >= 0 {
                    let metadata = metadata.unwrap_or_default().to_owned();
                    committed.insert((topic.to_owned(), partition), Committed { offset, metadata });
                }
                Ok::<(), ClientError>(())
            };
            check_code(response.error_code, format_args!("the offsets of group {group}"))?;
            for topic in &response.topics {
                for it in &topic.partitions {
                    let at = (topic.name.as_str(), it.partition_index);
                    insert(at, it.committed_offset, it.metadata.as_deref(), it.error_code)?;
                }
            }
            for found in &response.groups {
                check_code(found.error_code, format_args!("the offsets of group {group}"))?;
                for topic in &found.topics {
                    for it in &topic.partitions {
                        let at = (topic.name.as_str(), it.partition_index);
                        insert(at, it.committed_offset, it.metadata.as_deref(), it.error_code)?;
                    }
                }
            }
            Ok(committed)
        })
        .await
    }

    /// Commits offsets for an empty group. Returns a result per partition.
    pub async fn commit(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, Result<(), ErrorCode>>, ClientError> {
        self.commit_as_member(group, None, offsets).await
    }

    /// Like [`Cluster::commit`], with a metadata string for each offset.
    pub async fn commit_with_texts(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Committed>,
    ) -> Result<BTreeMap<TopicPartition, Result<(), ErrorCode>>, ClientError> {
        let entries = offsets.iter().map(|(at, it)| (at, it.offset, it.metadata.as_str()));
        self.send_offset_commit(group, None, entries.collect()).await
    }

    /// Commits as a member of `generation`, or for an empty group if it is `None`.
    pub(crate) async fn commit_as_member(
        &self,
        group: &str,
        generation: Option<&Generation>,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, Result<(), ErrorCode>>, ClientError> {
        let entries = offsets.iter().map(|(at, offset)| (at, *offset, ""));
        self.send_offset_commit(group, generation, entries.collect()).await
    }

    async fn send_offset_commit(
        &self,
        group: &str,
        generation: Option<&Generation>,
        offsets: Vec<(&TopicPartition, i64, &str)>,
    ) -> Result<BTreeMap<TopicPartition, Result<(), ErrorCode>>, ClientError> {
        let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for ((topic, partition), offset, metadata) in offsets {
            let entry = OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(-1)
                .with_committed_metadata(Some(str_bytes(metadata)));
            topics.entry(topic).or_default().push(entry);
        }
        let topic = |(name, partitions)| {
            OffsetCommitRequestTopic::default()
                .with_name(topic_name(name))
                .with_partitions(partitions)
        };
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(str_bytes(group)))
            .with_generation_id_or_member_epoch(generation.map_or(-1, |generation| generation.number))
            .with_member_id(str_bytes(generation.map_or("", |generation| &generation.member)))
            .with_topics(topics.into_iter().map(topic).collect());
        // Committing offsets is idempotent.
        self.retry(Effect::None, async || {
            let connection = self.coordinator(group).await?;
            let response = connection.call(&request).await?;
            let mut outcomes = BTreeMap::new();
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let code = ErrorCode(partition.error_code);
                    if code.is_refused_for_now() {
                        check_code(partition.error_code, format_args!("group {group}"))?;
                    }
                    let outcome = if code.0 == 0 { Ok(()) } else { Err(code) };
                    outcomes.insert((topic.name.to_string(), partition.partition_index), outcome);
                }
            }
            Ok(outcomes)
        })
        .await
    }

    /// Deletes an empty group and its committed offsets.
    pub async fn delete_group(&self, name: &str) -> Result<(), ClientError> {
        self.retry(Effect::Change, async || {
            let connection = self.coordinator(name).await?;
            let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(str_bytes(name))]);
            let response = connection.call(&request).await?;
            let result = only_entry(response.results, connection.peer(), name)?;
            check_code(result.error_code, format_args!("group {name}"))
        })
        .await
    }
}

/// Whether a describe API failed because it knows no such group, or because its group type is disabled.
pub(super) fn is_other_group_type(code: i16) -> bool {
    [ErrorCode::GROUP_ID_NOT_FOUND, ErrorCode::UNSUPPORTED_VERSION].contains(&ErrorCode(code))
}
