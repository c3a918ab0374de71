//! Those of the properties `group.share.*` that are about members.

use crate::group::assigned::Family;
use crate::group::assigned::timing::Timing;

/// Settings of the members of share groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// Sessions, heartbeats and assignments.
    pub timing: Timing,
    /// `group.share.max.size`
    pub max_size: usize,
    /// `group.share.initialize.retry.interval.ms`: the longest pause before states are asked for again.
    pub max_retry_pause_ms: u64,
}

impl Default for ShareGroupConfig {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            timing: Timing::default_of(Family::Share),
            max_size: 200,
            max_retry_pause_ms: 30_000,
        }
    }
}
