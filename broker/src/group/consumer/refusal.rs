//! Why a member's request is refused.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ConsumerGroupHeartbeatResponse;
use kafka_protocol::protocol::StrBytes;

/// An error code, and words for those APIs that carry some.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub(crate) error: ResponseError,
    message: Option<String>,
}

impl Refusal {
    /// With words.
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self {
            error,
            message: Some(message.into()),
        }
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

impl From<ResponseError> for Refusal {
    fn from(error: ResponseError) -> Self {
        Self { error, message: None }
    }
}

impl From<Refusal> for ResponseError {
    fn from(refusal: Refusal) -> Self {
        refusal.error
    }
}

impl From<Refusal> for ConsumerGroupHeartbeatResponse {
    fn from(refusal: Refusal) -> Self {
        let (code, message) = refusal.into_wire();
        Self::default().with_error_code(code).with_error_message(message)
    }
}
