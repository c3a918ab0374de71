//! The settings of the group, share and transaction coordinators, and their per-group overrides.

pub mod consumer_groups;
pub mod share_delivery;
pub mod share_members;
pub mod streams_groups;
mod timing;
mod transactions;

use std::fmt;

pub use consumer_groups::{Assignor, ConsumerConfig};
pub use share_delivery::{DEAD_LETTER_TOPIC, OFFSET_RESET, OffsetReset, Rules, ShareConfig};
pub use share_members::ShareGroupConfig;
pub use streams_groups::StreamsConfig;
pub use timing::{Bounded, Timing};
pub use transactions::TransactionConfig;

/// The group types with server-side assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

impl fmt::Display for Family {
    /// Formats the group type as it appears in property names.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Family::Consumer => "consumer",
            Family::Share => "share",
            Family::Streams => "streams",
        })
    }
}
