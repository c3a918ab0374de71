//! Validates offset commits for a streams group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;

use super::group::StreamsGroup;
use super::member::{Role, Task};

/// An older epoch is valid for the partitions of tasks that have been active on the member since that epoch.
pub(crate) fn check_commit(
    group: &StreamsGroup,
    api_version: i16,
    request: &OffsetCommitRequest,
    is_transactional: bool,
) -> Result<(), ResponseError> {
    group.check_commit(api_version, request, is_transactional, |current, topic, partition| {
        let subtopology = group
            .topology()
            .and_then(|topology| topology.subtopology_for_topic(&topic.name));
        let task = subtopology.map(|subtopology| (Role::Active, Task { subtopology, partition }));
        let since = task.and_then(|task| current.assigned.get(&task).or_else(|| current.revoking.get(&task)));
        since.is_some_and(|since| *since <= request.generation_id_or_member_epoch)
    })
}
