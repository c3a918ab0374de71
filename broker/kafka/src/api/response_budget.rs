//! Limits the size of one response.
//!
//! Like Kafka, Weir responds for every group, resource or key in a request, duplicates included, so a small request could produce
//! gigabytes. Invariant: a response holds at most [`MAX_RESPONSE_BYTES`] plus its last item. Further items get POLICY_VIOLATION, and a
//! request with more than [`MAX_NAMES`] items closes its connection.

use kafka_protocol::error::ResponseError;
use kafka_protocol::protocol::Encodable;
use weir_metrics::{Limit, LimitCounters};
use weir_network::connection::Outcome;

pub(super) use {ResponseBudget as AnswerBudget, TOO_LARGE as NO_ROOM, TOO_LARGE_MESSAGE as NO_ROOM_TEXT};

/// Bytes of one answer, about: as it is built and as it is sent.
pub(super) const MAX_RESPONSE_BYTES: usize = 32 << 20;

/// Names of one request: groups, resources, keys. More than anything here has by default.
pub(super) const MAX_NAMES: usize = 100_000;

/// What is answered for a name for which there is no room in the answer.
pub(super) const TOO_LARGE: ResponseError = ResponseError::PolicyViolation;

/// The words for it, where an answer has room for some.
pub(super) const TOO_LARGE_MESSAGE: &str = "The response would be too large. Split the request into smaller ones.";

/// The bytes that a response may still use.
#[derive(Debug)]
pub(super) struct ResponseBudget<'a> {
    left: usize,
    limits: &'a LimitCounters,
}

impl<'a> ResponseBudget<'a> {
    /// With what it refuses counted here.
    pub(super) fn new(limits: &'a LimitCounters) -> Self {
        Self {
            left: MAX_RESPONSE_BYTES,
            limits,
        }
    }

    /// Whether there is room for this many more bytes; where not, the item is to be refused.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        let has_room = bytes <= self.left;
        if !has_room {
            self.limits.reached(Limit::Answer);
        }
        has_room
    }

    /// Whether nothing more is to be built: the item is to be refused.
    pub(super) fn is_spent(&self) -> bool {
        !self.has_room(1)
    }

    /// Takes what an item takes, or all that is left.
    pub(super) fn take(&mut self, bytes: usize) {
        self.left = self.left.saturating_sub(bytes);
    }
}

/// Bytes that an item takes when it is sent; one that cannot be encoded takes none, and fails later.
pub(super) fn encoded_len(item: &impl Encodable, version: i16) -> usize {
    item.compute_size(version).unwrap_or(0)
}

/// What so many keys count as, each of which holds this name: a long one is copied and hashed for every key.
pub(super) fn keys_with(name: &str, count: usize) -> usize {
    count.saturating_mul(1 + name.len() / 1024)
}

/// Closes the connection of a request that names too much.
pub(super) fn check_names(limits: &LimitCounters, count: usize) -> Result<(), Outcome> {
    if count <= MAX_NAMES {
        return Ok(());
    }
    limits.reached(Limit::Answer);
    let reason = format!("the request names {count} groups, resources or keys; the limit is {MAX_NAMES}");
    Err(Outcome::Close(reason.into()))
}
