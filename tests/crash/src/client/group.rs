//! Commits and fetches offsets for a group without members.

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest};

use super::error::{check, omitted};
use super::{ClientError, Connection, str_bytes, topic_name};

/// A group's committed offset for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The offset, −1 for none.
    pub offset: i64,
    pub metadata: String,
}

impl Connection {
    /// Returns the host and port of the group's coordinator.
    pub fn find_coordinator(&mut self, group: &str) -> Result<(String, i32), ClientError> {
        let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![str_bytes(group)]);
        let response = self.call(&request)?;
        let found = (response.coordinators.iter().find(|found| found.key.as_str() == group))
            .ok_or_else(|| omitted("FindCoordinator", group))?;
        check(
            "FindCoordinator",
            group,
            found.error_code,
            found.error_message.as_deref(),
        )?;
        Ok((found.host.to_string(), found.port))
    }

    /// Commits the same offset and metadata for all `partitions`.
    pub fn commit(
        &mut self,
        group: &str,
        topic: &str,
        partitions: &[i32],
        committed: &Committed,
    ) -> Result<(), ClientError> {
        let one = |partition: &i32| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(committed.offset)
                .with_committed_leader_epoch(-1)
                .with_committed_metadata(Some(str_bytes(&committed.metadata)))
        };
        let requested = OffsetCommitRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.iter().map(one).collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(str_bytes(group)))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![requested]);
        let response = self.call(&request)?;
        for partition in partitions {
            let subject = format!("{group} for {topic}-{partition}");
            let result = (response.topics.iter())
                .filter(|result| result.name.as_str() == topic)
                .flat_map(|result| &result.partitions)
                .find(|result| result.partition_index == *partition)
                .ok_or_else(|| omitted("OffsetCommit", &subject))?;
            check("OffsetCommit", &subject, result.error_code, None)?;
        }
        Ok(())
    }

    /// Returns the group's committed offsets, in the order of `partitions`.
    pub fn committed(&mut self, group: &str, topic: &str, partitions: &[i32]) -> Result<Vec<Committed>, ClientError> {
        let requested = OffsetFetchRequestTopics::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(partitions.to_vec());
        let requested = OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(str_bytes(group)))
            .with_topics(Some(vec![requested]));
        let request = OffsetFetchRequest::default()
            .with_groups(vec![requested])
            .with_require_stable(true);
        let response = self.call(&request)?;
        let found = (response.groups.iter().find(|found| found.group_id.as_str() == group))
            .ok_or_else(|| omitted("OffsetFetch", group))?;
        check("OffsetFetch", group, found.error_code, None)?;
        (partitions.iter())
            .map(|partition| {
                let subject = format!("{group} for {topic}-{partition}");
                let found = (found.topics.iter())
                    .filter(|found| found.name.as_str() == topic)
                    .flat_map(|found| &found.partitions)
                    .find(|found| found.partition_index == *partition)
                    .ok_or_else(|| omitted("OffsetFetch", &subject))?;
                check("OffsetFetch", &subject, found.error_code, None)?;
                Ok(Committed {
                    offset: found.committed_offset,
                    metadata: found.metadata.as_deref().unwrap_or_default().to_owned(),
                })
            })
            .collect()
    }
}
