//! Validates offset commits and fetches for consumer and streams groups (Kafka: `validateOffsetCommit`,
//! `validateOffsetFetch`).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;

use super::exclusive::ExclusiveGroupType;
use super::group::{AssignedGroup, GroupMember};

/// The first OffsetCommit version that supports STALE_MEMBER_EPOCH.
const MEMBER_EPOCH_VERSION: i16 = 9;

impl<T: ExclusiveGroupType> AssignedGroup<T> {
    /// Accepts a commit with the member's epoch, or with an older epoch if the member has owned every partition since
    /// then (KIP-1251). A commit needs no membership if the group is empty, or if it is transactional and names no member.
    pub(crate) fn check_commit(
        &self,
        api_version: i16,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> Result<(), ResponseError> {
        let epoch = request.generation_id_or_member_epoch;
        let is_anonymous = epoch == -1 && request.member_id.is_empty() && request.group_instance_id.is_none();
        if (epoch < 0 && self.size() == 0) || (is_transactional && is_anonymous) {
            return Ok(());
        }
        let member = self.member(&request.member_id).ok_or(ResponseError::UnknownMemberId)?;
        if !is_transactional && !member.is_classic() && api_version < MEMBER_EPOCH_VERSION {
            return Err(ResponseError::UnsupportedVersion);
        }
        let has_owned_all = |topic: &OffsetCommitRequestTopic| {
            topic.partitions.iter().all(|partition| {
                let assigned_epoch = |owned| self.data.assigned_epoch(owned, topic, partition.partition_index);
                let since =
                    assigned_epoch(&member.current.assigned).or_else(|| assigned_epoch(&member.current.revoking));
                since.is_some_and(|since| since <= epoch)
            })
        };
        if epoch == member.current.epoch || (epoch < member.current.epoch && request.topics.iter().all(has_owned_all)) {
            Ok(())
        } else {
            Err(stale_epoch_error(member))
        }
    }

    /// Allows a fetch that names no member; a member must send its current epoch.
    pub(crate) fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ResponseError> {
        if request.member_id.is_none() && request.member_epoch < 0 {
            return Ok(());
        }
        match request.member_id.as_deref().and_then(|id| self.member(id)) {
            None => Err(ResponseError::UnknownMemberId),
            Some(member) if member.current.epoch == request.member_epoch => Ok(()),
            Some(member) => Err(stale_epoch_error(member)),
        }
    }
}

fn stale_epoch_error(member: &GroupMember<impl ExclusiveGroupType>) -> ResponseError {
    match member.is_classic() {
        true => ResponseError::IllegalGeneration,
        false => ResponseError::StaleMemberEpoch,
    }
}
