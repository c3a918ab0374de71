//! The properties `group.streams.*`, and what a group sets for itself.

use node::metadata::image::{Image, ResourceType};

use crate::group::consumer::config::{Bounded, number, of_group};

/// The one of the broker's properties that can be changed while it runs.
const ASSIGNMENT_INTERVAL: &str = "group.streams.assignment.interval.ms";

/// Settings of streams groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsConfig {
    /// `group.coordinator.rebalance.protocols` names `streams`.
    pub is_enabled: bool,
    /// `group.streams.session.timeout.ms`
    pub session_timeout: Bounded,
    /// `group.streams.heartbeat.interval.ms`
    pub heartbeat_interval: Bounded,
    /// `group.streams.assignment.interval.ms`: the least time between two assignments of a group.
    pub assignment_interval: Bounded,
    /// `group.streams.initial.rebalance.delay.ms`: how long a group that was empty waits for more members.
    pub initial_rebalance_delay_ms: i32,
    /// `group.streams.num.standby.replicas`
    pub standby_replicas: i32,
    /// `group.streams.max.standby.replicas`
    pub max_standby_replicas: i32,
    /// `group.streams.max.size`
    pub max_size: usize,
    /// `node.id`, under which the metadata has what was set for this broker while it runs.
    pub node_id: String,
}

impl Default for StreamsConfig {
    /// Kafka 4.3's defaults.
    fn default() -> Self {
        let bounded = |default_ms, min_ms, max_ms| Bounded {
            default_ms,
            min_ms,
            max_ms,
        };
        Self {
            is_enabled: true,
            session_timeout: bounded(45_000, 45_000, 60_000),
            heartbeat_interval: bounded(5_000, 5_000, 15_000),
            assignment_interval: bounded(1_000, 0, 15_000),
            initial_rebalance_delay_ms: 3_000,
            standby_replicas: 0,
            max_standby_replicas: 2,
            max_size: i32::MAX as usize,
            node_id: String::new(),
        }
    }
}

impl StreamsConfig {
    pub(super) fn session_timeout_ms(&self, group: &str, image: &Image) -> i32 {
        let own = of_group(image, group, "streams.session.timeout.ms");
        self.session_timeout.or_default(own)
    }

    pub(super) fn heartbeat_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let own = of_group(image, group, "streams.heartbeat.interval.ms");
        self.heartbeat_interval.or_default(own)
    }

    pub(super) fn assignment_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let of_broker = |id: &str| number(image.overrides(ResourceType::Broker, id), ASSIGNMENT_INTERVAL);
        let set = of_group(image, group, "streams.assignment.interval.ms")
            .or_else(|| of_broker(&self.node_id))
            .or_else(|| of_broker(""));
        self.assignment_interval.or_default(set)
    }

    pub(super) fn initial_rebalance_delay_ms(&self, group: &str, image: &Image) -> i32 {
        of_group(image, group, "streams.initial.rebalance.delay.ms").unwrap_or(self.initial_rebalance_delay_ms)
    }

    pub(super) fn standby_replicas(&self, group: &str, image: &Image) -> i32 {
        let own = of_group(image, group, "streams.num.standby.replicas");
        own.map_or(self.standby_replicas, |own| own.min(self.max_standby_replicas))
    }
}
