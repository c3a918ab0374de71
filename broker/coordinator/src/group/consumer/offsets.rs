//! Validates offset commits for a consumer group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;

use super::group::ConsumerGroup;

/// An older epoch is valid for partitions that the member has owned since that epoch. The request must include topic
/// ids.
pub(crate) fn check_commit(
    group: &ConsumerGroup,
    api_version: i16,
    request: &OffsetCommitRequest,
    is_transactional: bool,
) -> Result<(), ResponseError> {
    group.check_commit(api_version, request, is_transactional, |current, topic, partition| {
        let partition = (topic.topic_id, partition);
        let since = current.assigned.assigned_epoch(partition);
        let since = since.or_else(|| current.revoking.assigned_epoch(partition));
        since.is_some_and(|since| since <= request.generation_id_or_member_epoch)
    })
}
