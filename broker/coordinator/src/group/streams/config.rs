//! The properties `group.streams.*`, and what a group sets for itself.

use node::metadata::image::Image;

use crate::group::assigned::Family;
use crate::group::assigned::timing::{Timing, of_group};

/// Settings of streams groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsConfig {
    /// `group.coordinator.rebalance.protocols` names `streams`.
    pub is_enabled: bool,
    /// Sessions, heartbeats and assignments.
    pub timing: Timing,
    /// `group.streams.initial.rebalance.delay.ms`: how long a group that was empty waits for more members.
    pub initial_rebalance_delay_ms: i32,
    /// `group.streams.num.standby.replicas`
    pub standby_replicas: i32,
    /// `group.streams.max.standby.replicas`
    pub max_standby_replicas: i32,
    /// `group.streams.max.size`
    pub max_size: usize,
}

impl Default for StreamsConfig {
    /// Kafka 4.3's defaults.
    fn default() -> Self {
        Self {
            is_enabled: true,
            timing: Timing::default_of(Family::Streams),
            initial_rebalance_delay_ms: 3_000,
            standby_replicas: 0,
            max_standby_replicas: 2,
            max_size: i32::MAX as usize,
        }
    }
}

impl StreamsConfig {
    pub(super) fn initial_rebalance_delay_ms(&self, group: &str, image: &Image) -> i32 {
        of_group(image, group, "streams.initial.rebalance.delay.ms").unwrap_or(self.initial_rebalance_delay_ms)
    }

    pub(super) fn standby_replicas(&self, group: &str, image: &Image) -> i32 {
        let own = of_group(image, group, "streams.num.standby.replicas");
        own.map_or(self.standby_replicas, |own| own.min(self.max_standby_replicas))
    }
}
