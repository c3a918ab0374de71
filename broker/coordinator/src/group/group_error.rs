//! The error of a group request, and the messages that several group types share.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use super::assigned::Family;

/// An error code, and a message for the APIs that carry one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupError {
    /// The error code.
    pub error: ResponseError,
    message: Option<String>,
}

impl GroupError {
    /// With words.
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self {
            error,
            message: Some(message.into()),
        }
    }

    /// For a group of this family that is not there.
    pub(super) fn no_group(family: Family, group_id: &str, is_of_another_type: bool) -> Self {
        let message = match is_of_another_type {
            true => format!("Group {group_id} is not a {family} group."),
            false => format!("Group {group_id} not found."),
        };
        Self::new(ResponseError::GroupIdNotFound, message)
    }

    /// For a member that is not there.
    pub(super) fn no_member(group_id: &str, member_id: &str) -> Self {
        let message = format!("Group {group_id} has no member with id {member_id}.");
        Self::new(ResponseError::UnknownMemberId, message)
    }

    /// For one member more than a group of this family may have.
    pub(super) fn full(family: Family, max_size: usize) -> Self {
        let message = format!("The group is full: group.{family}.max.size is {max_size}.");
        Self::new(ResponseError::GroupMaxSizeReached, message)
    }

    /// For a member that the members' memory does not admit, with this error.
    pub(super) fn too_large(error: ResponseError) -> Self {
        let message = "The member exceeds weir.max.member.metadata.bytes, or all members together exceed weir.max.group.memory.bytes.";
        Self::new(error, message)
    }

    /// For what would stay in memory without members.
    pub(super) fn no_room() -> Self {
        Self::new(
            ResponseError::PolicyViolation,
            "The limit weir.max.offsets.bytes is reached.",
        )
    }

    /// The code and the words of an answer.
    pub(crate) fn into_wire(self) -> (i16, Option<StrBytes>) {
        // The words quote names, and clients read no string of more than 32,767 bytes.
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
    fn from(refusal: GroupError) -> Self {
        refusal.error
    }
}
