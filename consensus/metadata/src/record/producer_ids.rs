//! `ProducerIdsRecord` (api key 15, version 0).

use super::wire::impl_v0_body;

/// A block of producer ids was allocated to a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerIdsRecord {
    /// Broker that got the block.
    pub broker_id: i32,
    /// Epoch of that broker's registration.
    pub broker_epoch: i64,
    /// First id of the next block: one past the block that was handed out.
    pub next_producer_id: i64,
}

impl_v0_body!(ProducerIdsRecord, api_key = 15: broker_id, broker_epoch, next_producer_id);
