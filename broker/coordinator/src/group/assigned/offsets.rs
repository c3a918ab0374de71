//! Who may commit and fetch the offsets of a consumer or a streams group (Kafka: `validateOffsetCommit`, `validateOffsetFetch`).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;

/// The version of OffsetCommit from which on a member can be told that its epoch is stale.
const MEMBER_EPOCH_VERSION: i16 = 9;

/// The epoch and protocol of the member that a request names.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemberEpoch {
    pub(crate) epoch: i32,
    /// It speaks the classic protocol, and knows its epoch as a generation.
    pub(crate) is_classic: bool,
}

/// Anybody may commit to a group without members, and a transaction that names no member to any.
pub(crate) fn needs_no_member(request: &OffsetCommitRequest, is_transactional: bool, group_size: usize) -> bool {
    let epoch = request.generation_id_or_member_epoch;
    let names_nobody = epoch == -1 && request.member_id.is_empty() && request.group_instance_id.is_none();
    (epoch < 0 && group_size == 0) || (is_transactional && names_nobody)
}

/// Anybody may fetch who names no member; a member has to know its epoch. `find` looks for it in the group.
pub(crate) fn check_fetch(
    request: &OffsetFetchRequestGroup,
    find: impl FnOnce(&str) -> Option<MemberEpoch>,
) -> Result<(), ResponseError> {
    if request.member_id.is_none() && request.member_epoch < 0 {
        return Ok(());
    }
    match request.member_id.as_deref().and_then(find) {
        None => Err(ResponseError::UnknownMemberId),
        Some(member) if member.epoch == request.member_epoch => Ok(()),
        Some(member) => Err(member.stale()),
    }
}

impl MemberEpoch {
    /// A member commits with its epoch, or with an earlier one for partitions that it `has_held` since then (KIP-1251).
    pub(crate) fn check_commit(
        self,
        api_version: i16,
        request: &OffsetCommitRequest,
        is_transactional: bool,
        has_held: impl Fn(&OffsetCommitRequestTopic, i32) -> bool,
    ) -> Result<(), ResponseError> {
        if !is_transactional && !self.is_classic && api_version < MEMBER_EPOCH_VERSION {
            return Err(ResponseError::UnsupportedVersion);
        }
        let has_held_all = |topic: &OffsetCommitRequestTopic| {
            let mut partitions = topic.partitions.iter();
            partitions.all(|partition| has_held(topic, partition.partition_index))
        };
        let epoch = request.generation_id_or_member_epoch;
        if epoch == self.epoch || (epoch < self.epoch && request.topics.iter().all(has_held_all)) {
            Ok(())
        } else {
            Err(self.stale())
        }
    }

    fn stale(self) -> ResponseError {
        match self.is_classic {
            true => ResponseError::IllegalGeneration,
            false => ResponseError::StaleMemberEpoch,
        }
    }
}
