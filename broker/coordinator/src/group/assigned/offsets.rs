//! Validates offset commits and fetches for consumer and streams groups (Kafka: `validateOffsetCommit`,
//! `validateOffsetFetch`).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;

/// The first OffsetCommit version that supports STALE_MEMBER_EPOCH.
const MEMBER_EPOCH_VERSION: i16 = 9;

/// The epoch and protocol of the member that a request names.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemberEpoch {
    pub(crate) epoch: i32,
    /// The member uses the classic protocol, in which its epoch is the generation id.
    pub(crate) is_classic: bool,
}

/// A commit needs no membership if the group is empty, or if it is transactional and names no member.
pub(crate) fn allows_non_member_commit(
    request: &OffsetCommitRequest,
    is_transactional: bool,
    group_size: usize,
) -> bool {
    let epoch = request.generation_id_or_member_epoch;
    let is_anonymous = epoch == -1 && request.member_id.is_empty() && request.group_instance_id.is_none();
    (epoch < 0 && group_size == 0) || (is_transactional && is_anonymous)
}

/// Allows a fetch that names no member; a member must send its current epoch. `find` looks up a member by id.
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
        Some(member) => Err(member.stale_epoch_error()),
    }
}

impl MemberEpoch {
    /// Accepts a commit with the member's epoch, or with an older epoch if the member has owned every partition since
    /// then (KIP-1251).
    pub(crate) fn check_commit(
        self,
        api_version: i16,
        request: &OffsetCommitRequest,
        is_transactional: bool,
        has_owned: impl Fn(&OffsetCommitRequestTopic, i32) -> bool,
    ) -> Result<(), ResponseError> {
        if !is_transactional && !self.is_classic && api_version < MEMBER_EPOCH_VERSION {
            return Err(ResponseError::UnsupportedVersion);
        }
        let has_owned_all = |topic: &OffsetCommitRequestTopic| {
            let mut partitions = topic.partitions.iter();
            partitions.all(|partition| has_owned(topic, partition.partition_index))
        };
        let epoch = request.generation_id_or_member_epoch;
        if epoch == self.epoch || (epoch < self.epoch && request.topics.iter().all(has_owned_all)) {
            Ok(())
        } else {
            Err(self.stale_epoch_error())
        }
    }

    fn stale_epoch_error(self) -> ResponseError {
        match self.is_classic {
            true => ResponseError::IllegalGeneration,
            false => ResponseError::StaleMemberEpoch,
        }
    }
}
