//! The properties `group.consumer.*`.

use super::assignors::Assignor;
use crate::group::assigned::Family;
use crate::group::assigned::timing::Timing;

/// Settings of consumer groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// `group.coordinator.rebalance.protocols` names `consumer`.
    pub is_enabled: bool,
    /// Sessions, heartbeats and assignments.
    pub timing: Timing,
    /// `group.consumer.max.size`
    pub max_size: usize,
    /// `group.consumer.assignors`; the first is for groups whose members name none.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`: a classic group with members may turn into a consumer group.
    pub may_upgrade: bool,
    /// The same for the way back.
    pub may_downgrade: bool,
    /// `group.consumer.regex.refresh.interval.ms`
    pub regex_refresh_interval_ms: u64,
}

impl Default for ConsumerConfig {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            is_enabled: true,
            timing: Timing::default_of(Family::Consumer),
            max_size: i32::MAX as usize,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            may_upgrade: true,
            may_downgrade: true,
            regex_refresh_interval_ms: 600_000,
        }
    }
}
