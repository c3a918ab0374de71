//! Limits the size of one response.
//!
//! Like Kafka, Weir responds for every group, resource or key in a request, duplicates included, so a small request
//! could produce gigabytes. Invariant: a response holds at most [`max_response_bytes`] plus its last item. Further
//! items get POLICY_VIOLATION, and a request with more than [`MAX_ITEMS`] items closes its connection.

use kafka_protocol::error::ResponseError;
use kafka_protocol::protocol::Encodable;
use weir_metrics::{Limit, LimitCounters};
use weir_network::connection::Outcome;

/// The approximate limit for one response, counting both its in-memory and its encoded form. Large responses are built one at a
/// time, and tools ask for the offsets of all groups at once.
fn max_response_bytes() -> usize {
    (storage::memory::total().unwrap_or(0) / 64).clamp(32 << 20, 512 << 20)
}

/// The maximum number of groups, resources or keys in a request.
pub(super) const MAX_ITEMS: usize = 100_000;

/// The error for items that do not fit into the response.
pub(super) const TOO_LARGE: ResponseError = ResponseError::PolicyViolation;

pub(super) const TOO_LARGE_MESSAGE: &str = "The response would be too large. Split the request into smaller ones.";

/// The bytes that a response may still use.
#[derive(Debug)]
pub(super) struct ResponseBudget<'a> {
    left: usize,
    limits: &'a LimitCounters,
}

impl<'a> ResponseBudget<'a> {
    /// Rejections are counted in `limits`.
    pub(super) fn new(limits: &'a LimitCounters) -> Self {
        Self {
            left: max_response_bytes(),
            limits,
        }
    }

    /// Whether `bytes` more fit. If not, counts a rejection.
    pub(super) fn fits(&self, bytes: usize) -> bool {
        let fits = bytes <= self.left;
        if !fits {
            self.limits.reached(Limit::Answer);
        }
        fits
    }

    /// Whether the budget is used up. If so, counts a rejection.
    pub(super) fn is_exhausted(&self) -> bool {
        !self.fits(1)
    }

    pub(super) fn consume(&mut self, bytes: usize) {
        self.left = self.left.saturating_sub(bytes);
    }
}

/// An item's encoded size; 0 if it cannot be encoded, which fails later.
pub(super) fn encoded_len(item: &impl Encodable, version: i16) -> usize {
    item.compute_size(version).unwrap_or(0)
}

/// Returns how many items `count` keys with the same `name` count as. A key counts once more per KiB of the name, which
/// is copied and hashed for every key.
pub(super) fn weighted_count(name: &str, count: usize) -> usize {
    count.saturating_mul(1 + name.len() / 1024)
}

/// Closes the connection if a request has more than [`MAX_ITEMS`] items.
pub(super) fn check_count(limits: &LimitCounters, count: usize) -> Result<(), Outcome> {
    if count <= MAX_ITEMS {
        return Ok(());
    }
    limits.reached(Limit::Answer);
    let reason = format!("the request names {count} groups, resources or keys; the limit is {MAX_ITEMS}");
    Err(Outcome::Close(reason.into()))
}
