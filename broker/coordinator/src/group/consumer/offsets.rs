//! Validates offset commits and fetches for a consumer group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use storage::planted::{Bug, is_planted};

use super::group::ConsumerGroup;
use super::member::Member;
use crate::group::assigned::offsets::{self, MemberEpoch};

/// An older epoch is valid for partitions that the member has owned since that epoch. The request must include topic
/// ids.
pub(crate) fn check_commit(
    group: &ConsumerGroup,
    api_version: i16,
    request: &OffsetCommitRequest,
    is_transactional: bool,
) -> Result<(), ResponseError> {
    if offsets::allows_non_member_commit(request, is_transactional, group.size()) {
        return Ok(());
    }
    let member = group.member(&request.member_id).ok_or(ResponseError::UnknownMemberId)?;
    let (current, epoch) = (&member.current, request.generation_id_or_member_epoch);
    let owned_since = |partition| {
        current
            .assigned
            .assigned_epoch(partition)
            .or_else(|| current.revoking.assigned_epoch(partition))
    };
    epoch_of(member).check_commit(api_version, request, is_transactional, |topic, partition| {
        owned_since((topic.topic_id, partition)).is_some_and(|since| since <= epoch)
            || is_planted(Bug::StaleEpochCommits)
    })
}

/// See [`offsets::check_fetch`].
pub(crate) fn check_fetch(group: &ConsumerGroup, request: &OffsetFetchRequestGroup) -> Result<(), ResponseError> {
    offsets::check_fetch(request, |member_id| group.member(member_id).map(epoch_of))
}

fn epoch_of(member: &Member) -> MemberEpoch {
    MemberEpoch {
        epoch: member.current.epoch,
        is_classic: member.is_classic(),
    }
}
