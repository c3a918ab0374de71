//! The properties `group.consumer.*`.

use super::assignors::Assignor;
use crate::group::assigned::Family;
use crate::group::assigned::timing::Timing;

/// Settings of consumer groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// Whether `group.coordinator.rebalance.protocols` includes `consumer`.
    pub is_enabled: bool,
    /// Session timeout, heartbeat interval and assignment interval.
    pub timing: Timing,
    /// `group.consumer.max.size`
    pub max_size: usize,
    /// `group.consumer.assignors`; the first is the default.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy` allows upgrading a non-empty classic group to a consumer group.
    pub may_upgrade: bool,
    /// `group.consumer.migration.policy` allows downgrading a consumer group to a classic group.
    pub may_downgrade: bool,
    /// `group.consumer.regex.refresh.interval.ms`
    pub regex_refresh_interval_ms: u64,
}

impl Default for ConsumerConfig {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            is_enabled: true,
            timing: Timing::default_for(Family::Consumer),
            max_size: i32::MAX as usize,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            may_upgrade: true,
            may_downgrade: true,
            regex_refresh_interval_ms: 600_000,
        }
    }
}
