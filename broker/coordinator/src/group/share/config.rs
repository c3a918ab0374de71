//! The membership settings among `group.share.*`.

use crate::group::assigned::Family;
use crate::group::assigned::timing::Timing;

/// Settings of the members of share groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// Session timeout, heartbeat interval and assignment interval.
    pub timing: Timing,
    /// `group.share.max.size`
    pub max_size: usize,
    /// `group.share.initialize.retry.interval.ms`: the maximum backoff before a share state request is retried.
    pub max_retry_pause_ms: u64,
}

impl Default for ShareGroupConfig {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            timing: Timing::default_for(Family::Share),
            max_size: 200,
            max_retry_pause_ms: 30_000,
        }
    }
}
