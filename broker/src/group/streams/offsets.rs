//! Who may commit and fetch the offsets of a streams group (Kafka: `StreamsGroup.validateOffsetCommit`, `validateOffsetFetch`).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use storage::planted::{Bug, is_planted};

use super::group::StreamsGroup;
use super::member::{Role, Task};

/// The version of OffsetCommit from which on a member can be told that its epoch is stale.
const MEMBER_EPOCH_VERSION: i16 = 9;

/// Anybody may commit to a group without members, and a transaction that names no member to any. A member commits with its epoch, or
/// with an earlier one for the partitions of tasks that have been active there since then.
pub(crate) fn check_commit(
    group: &StreamsGroup,
    api_version: i16,
    request: &OffsetCommitRequest,
    is_transactional: bool,
) -> Result<(), ResponseError> {
    let epoch = request.generation_id_or_member_epoch;
    let names_nobody = epoch == -1 && request.member_id.is_empty() && request.group_instance_id.is_none();
    if (epoch < 0 && group.size() == 0) || (is_transactional && names_nobody) {
        return Ok(());
    }
    let member = group.member(&request.member_id).ok_or(ResponseError::UnknownMemberId)?;
    if !is_transactional && api_version < MEMBER_EPOCH_VERSION {
        return Err(ResponseError::UnsupportedVersion);
    }
    let current = &member.current;
    let held_since = |topic: &str, partition| {
        let subtopology = group.topology()?.reader_of(topic)?;
        let task = (Role::Active, Task { subtopology, partition });
        current.assigned.get(&task).or_else(|| current.revoking.get(&task))
    };
    let has_held_all = || {
        request.topics.iter().all(|topic| {
            let mut partitions = topic.partitions.iter();
            partitions.all(|it| held_since(&topic.name, it.partition_index).is_some_and(|since| *since <= epoch))
        })
    };
    let is_old_but_fit = || has_held_all() || is_planted(Bug::OldEpochCommitsAnyTask);
    if epoch == current.epoch || (epoch < current.epoch && is_old_but_fit()) {
        Ok(())
    } else {
        Err(ResponseError::StaleMemberEpoch)
    }
}

/// Anybody may fetch who names no member; a member has to know its epoch.
pub(crate) fn check_fetch(group: &StreamsGroup, request: &OffsetFetchRequestGroup) -> Result<(), ResponseError> {
    if request.member_id.is_none() && request.member_epoch < 0 {
        return Ok(());
    }
    let member = request.member_id.as_deref().and_then(|id| group.member(id));
    match member.ok_or(ResponseError::UnknownMemberId)? {
        member if member.current.epoch == request.member_epoch => Ok(()),
        _ => Err(ResponseError::StaleMemberEpoch),
    }
}
