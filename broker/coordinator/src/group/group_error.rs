//! The error of a group request, the messages that several group types share, and the mapping of append errors.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use crate::group::Family;

/// An error code, and a message for the APIs that carry one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupError {
    pub error: ResponseError,
    message: Option<String>,
}

impl GroupError {
    /// Creates an error with a message.
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self {
            error,
            message: Some(message.into()),
        }
    }

    /// GROUP_ID_NOT_FOUND, for a group that is missing or has another type.
    pub(super) fn not_found(family: Family, group_id: &str, has_other_type: bool) -> Self {
        let message = match has_other_type {
            true => format!("Group {group_id} is not a {family} group."),
            false => format!("Group {group_id} not found."),
        };
        Self::new(ResponseError::GroupIdNotFound, message)
    }

    pub(super) fn unknown_member(group_id: &str, member_id: &str) -> Self {
        let message = format!("Group {group_id} has no member with id {member_id}.");
        Self::new(ResponseError::UnknownMemberId, message)
    }

    pub(super) fn group_full(family: Family, max_size: usize) -> Self {
        let message = format!("The group is full: group.{family}.max.size is {max_size}.");
        Self::new(ResponseError::GroupMaxSizeReached, message)
    }

    /// The error for a member that exceeds a memory limit.
    pub(super) fn member_too_large() -> Self {
        let message = "The member exceeds weir.max.member.metadata.bytes, or all members together exceed weir.max.group.memory.bytes.";
        Self::new(ResponseError::PolicyViolation, message)
    }

    /// The error for state that outlives members and would exceed `weir.max.offsets.bytes`.
    pub(super) fn offset_memory_full() -> Self {
        Self::new(
            ResponseError::PolicyViolation,
            "The limit weir.max.offsets.bytes is reached.",
        )
    }

    /// Returns the error code and message for a response.
    pub(crate) fn into_wire(self) -> (i16, Option<StrBytes>) {
        // Messages quote client-supplied names, and clients cannot read strings over 32,767 bytes.
        const MAX_MESSAGE_BYTES: usize = 2048;
        let message = self.message.map(|mut message| {
            message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
            StrBytes::from_string(message)
        });
        (self.error.code(), message)
    }
}

impl From<ResponseError> for GroupError {
    fn from(error: ResponseError) -> Self {
        Self { error, message: None }
    }
}

impl From<GroupError> for ResponseError {
    fn from(error: GroupError) -> Self {
        error.error
    }
}

/// Maps a failed or timed-out append to the client's error, usually one that makes it rediscover the coordinator and
/// retry. Kafka: `CoordinatorOperationExceptionHelper`, `GroupMetadataManager.appendGroupMetadataErrorToResponseError`.
pub fn append_error(error: ResponseError) -> ResponseError {
    match error {
        ResponseError::UnknownTopicOrPartition
        | ResponseError::NotEnoughReplicas
        | ResponseError::NotEnoughReplicasAfterAppend
        | ResponseError::RequestTimedOut => ResponseError::CoordinatorNotAvailable,
        ResponseError::NotLeaderOrFollower | ResponseError::KafkaStorageError => ResponseError::NotCoordinator,
        ResponseError::NetworkException => ResponseError::CoordinatorLoadInProgress,
        ResponseError::MessageTooLarge | ResponseError::RecordListTooLarge | ResponseError::InvalidFetchSize => {
            ResponseError::UnknownServerError
        }
        other => other,
    }
}

/// Like [`append_error`], for OffsetFetch, where clients before Kafka 3.9 do not handle COORDINATOR_NOT_AVAILABLE.
pub(crate) fn to_offset_fetch_error(error: ResponseError) -> ResponseError {
    match append_error(error) {
        ResponseError::CoordinatorNotAvailable => ResponseError::NotCoordinator,
        other => other,
    }
}
