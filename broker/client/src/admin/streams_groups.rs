//! StreamsGroupDescribe 0–1.

use std::collections::BTreeSet;

use kafka_protocol::messages::StreamsGroupDescribeRequest;
use kafka_protocol::messages::streams_group_describe_response::{Member, Subtopology};

use super::groups::{GroupDescription, GroupMember, is_other_group_type};
use super::offsets::TopicPartition;
use crate::cluster::Cluster;
use crate::error::{ClientError, check_error_code, only_entry};
use crate::str_bytes;

impl Cluster {
    /// Describes a streams group, or returns `None` if there is none. A member's partitions are the inputs of its
    /// active tasks.
    pub(super) async fn streams_group(&self, name: &str) -> Result<Option<GroupDescription>, ClientError> {
        let connection = self.coordinator(name).await?;
        if connection.version::<StreamsGroupDescribeRequest>().is_err() {
            return Ok(None);
        }
        let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![str_bytes(name).into()]);
        let found = only_entry(connection.call(&request).await?.groups, connection.peer(), name)?;
        if is_other_group_type(found.error_code) {
            return Ok(None);
        }
        check_error_code(found.error_code, &found.error_message, format_args!("group {name}"))?;
        let subtopologies = found.topology.and_then(|it| it.subtopologies).unwrap_or_default();
        let existing = self.partitions().await?;
        let members = found.members.iter().map(|member| GroupMember {
            id: member.member_id.to_string(),
            instance: member.instance_id.as_deref().map(str::to_owned),
            client_id: member.client_id.to_string(),
            host: member.client_host.trim_start_matches('/').to_owned(),
            partitions: input_partitions(member, &subtopologies, &existing),
        });
        Ok(Some(GroupDescription {
            state: found.group_state.to_string(),
            kind: "streams",
            assignor: found.assignor_name.as_deref().unwrap_or("sticky").to_owned(),
            members: members.collect(),
        }))
    }
}

/// Task N reads partition N of each input topic of its subtopology, if that partition exists.
fn input_partitions(
    member: &Member,
    subtopologies: &[Subtopology],
    existing: &BTreeSet<TopicPartition>,
) -> Vec<TopicPartition> {
    let mut read = Vec::new();
    for tasks in &member.assignment.active_tasks {
        let own = subtopologies
            .iter()
            .find(|it| it.subtopology_id == tasks.subtopology_id);
        let sources = own.iter().flat_map(|it| &it.source_topics);
        let repartitioned = own.iter().flat_map(|it| &it.repartition_source_topics);
        for topic in sources.chain(repartitioned.map(|topic| &topic.name)) {
            let partitions = tasks.partitions.iter().map(|&partition| (topic.to_string(), partition));
            read.extend(partitions.filter(|partition| existing.contains(partition)));
        }
    }
    read
}
