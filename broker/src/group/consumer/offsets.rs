//! Who may commit and fetch the offsets of a consumer group (Kafka: `ConsumerGroup.validateOffsetCommit`, `validateOffsetFetch`).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use storage::planted::{Bug, is_planted};

use super::group::ConsumerGroup;
use super::member::Member;

/// The version of OffsetCommit from which on a member can be told that its epoch is stale.
const MEMBER_EPOCH_VERSION: i16 = 9;

/// Anybody may commit to a group without members, and a transaction that names no member to any. A member commits with its epoch, or
/// with an earlier one for partitions that it has held since then (KIP-1251). Topics come with their ids.
pub(crate) fn check_commit(
    group: &ConsumerGroup,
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
    if !is_transactional && !member.is_classic() && api_version < MEMBER_EPOCH_VERSION {
        return Err(ResponseError::UnsupportedVersion);
    }
    let current = &member.current;
    let has_held = |partition| {
        let since = current
            .assigned
            .since(partition)
            .or_else(|| current.revoking.since(partition));
        since.is_some_and(|since| since <= epoch) || is_planted(Bug::StaleEpochCommits)
    };
    let has_held_all = || {
        request.topics.iter().all(|topic| {
            let mut partitions = topic.partitions.iter();
            partitions.all(|partition| has_held((topic.topic_id, partition.partition_index)))
        })
    };
    if epoch == current.epoch || (epoch < current.epoch && has_held_all()) {
        Ok(())
    } else {
        Err(stale(member))
    }
}

/// Anybody may fetch who names no member; a member has to know its epoch.
pub(crate) fn check_fetch(group: &ConsumerGroup, request: &OffsetFetchRequestGroup) -> Result<(), ResponseError> {
    if request.member_id.is_none() && request.member_epoch < 0 {
        return Ok(());
    }
    let member = request
        .member_id
        .as_deref()
        .and_then(|member_id| group.member(member_id));
    match member.ok_or(ResponseError::UnknownMemberId)? {
        member if member.current.epoch == request.member_epoch => Ok(()),
        member => Err(stale(member)),
    }
}

fn stale(member: &Member) -> ResponseError {
    match member.is_classic() {
        true => ResponseError::IllegalGeneration,
        false => ResponseError::StaleMemberEpoch,
    }
}
