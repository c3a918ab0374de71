//! Validates offset commits and fetches for a streams group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use storage::planted::{Bug, is_planted};

use super::group::StreamsGroup;
use super::member::{Member, Role, Task};
use crate::group::assigned::offsets::{self, MemberEpoch};

/// An older epoch is valid for the partitions of tasks that have been active on the member since that epoch.
pub(crate) fn check_commit(
    group: &StreamsGroup,
    api_version: i16,
    request: &OffsetCommitRequest,
    is_transactional: bool,
) -> Result<(), ResponseError> {
    if offsets::allows_non_member_commit(request, is_transactional, group.size()) {
        return Ok(());
    }
    let member = group.member(&request.member_id).ok_or(ResponseError::UnknownMemberId)?;
    let (current, epoch) = (&member.current, request.generation_id_or_member_epoch);
    let owned_since = |topic: &str, partition| {
        let subtopology = group.topology()?.reader_of(topic)?;
        let task = (Role::Active, Task { subtopology, partition });
        current.assigned.get(&task).or_else(|| current.revoking.get(&task))
    };
    epoch_of(member).check_commit(api_version, request, is_transactional, |topic, partition| {
        owned_since(&topic.name, partition).is_some_and(|since| *since <= epoch)
            || is_planted(Bug::OldEpochCommitsAnyTask)
    })
}

/// See [`offsets::check_fetch`].
pub(crate) fn check_fetch(group: &StreamsGroup, request: &OffsetFetchRequestGroup) -> Result<(), ResponseError> {
    offsets::check_fetch(request, |member_id| group.member(member_id).map(epoch_of))
}

fn epoch_of(member: &Member) -> MemberEpoch {
    MemberEpoch {
        epoch: member.current.epoch,
        is_classic: false,
    }
}
