//! The properties `group.streams.*`, and their per-group overrides.

use node::metadata::image::{Image, ResourceType};

use crate::group::assigned::Family;
use crate::group::assigned::timing::{Timing, group_override};

/// Settings of streams groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsConfig {
    /// Whether `group.coordinator.rebalance.protocols` includes `streams`.
    pub is_enabled: bool,
    /// Session timeout, heartbeat interval and assignment interval.
    pub timing: Timing,
    /// `group.streams.initial.rebalance.delay.ms`: how long a group that was empty waits for more members.
    pub initial_rebalance_delay_ms: i32,
    /// `group.streams.num.standby.replicas`
    pub standby_replicas: i32,
    /// `group.streams.max.standby.replicas`
    pub max_standby_replicas: i32,
    /// `group.streams.max.size`
    pub max_size: usize,
    /// `group.streams.task.offset.interval.ms`: how often members report their tasks' changelog offsets.
    pub task_offset_interval_ms: i32,
    /// `group.streams.min.task.offset.interval.ms`
    pub min_task_offset_interval_ms: i32,
    /// `group.streams.acceptable.recovery.lag`
    pub acceptable_recovery_lag: i64,
    /// `group.streams.rack.aware.assignment.tags`: the client tags that members should have.
    pub required_tags: Vec<String>,
    /// `group.streams.topology.description.plugin.class` is set.
    pub keeps_topology_descriptions: bool,
}

impl Default for StreamsConfig {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            is_enabled: true,
            timing: Timing::default_for(Family::Streams),
            initial_rebalance_delay_ms: 3_000,
            standby_replicas: 0,
            max_standby_replicas: 2,
            max_size: i32::MAX as usize,
            task_offset_interval_ms: 60_000,
            min_task_offset_interval_ms: 15_000,
            acceptable_recovery_lag: 10_000,
            required_tags: Vec::new(),
            keeps_topology_descriptions: false,
        }
    }
}

impl StreamsConfig {
    /// The changelog lag, in offsets, up to which a member of this group counts as caught up.
    pub fn acceptable_recovery_lag(&self, group: &str, image: &Image) -> i64 {
        let own = image
            .overrides(ResourceType::Group, group)
            .get("streams.acceptable.recovery.lag");
        own.and_then(|text| text.trim().parse().ok())
            .unwrap_or(self.acceptable_recovery_lag)
    }

    pub(super) fn task_offset_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let own = group_override(image, group, "streams.task.offset.interval.ms");
        own.map_or(self.task_offset_interval_ms, |own| {
            own.max(self.min_task_offset_interval_ms)
        })
    }

    pub(super) fn required_tags<'a>(&'a self, group: &str, image: &'a Image) -> Vec<&'a str> {
        match image
            .overrides(ResourceType::Group, group)
            .get("streams.rack.aware.assignment.tags")
        {
            Some(own) => own.split(',').map(str::trim).filter(|tag| !tag.is_empty()).collect(),
            None => self.required_tags.iter().map(String::as_str).collect(),
        }
    }

    pub(super) fn initial_rebalance_delay_ms(&self, group: &str, image: &Image) -> i32 {
        group_override(image, group, "streams.initial.rebalance.delay.ms").unwrap_or(self.initial_rebalance_delay_ms)
    }

    pub(super) fn standby_replicas(&self, group: &str, image: &Image) -> i32 {
        let own = group_override(image, group, "streams.num.standby.replicas");
        own.map_or(self.standby_replicas, |own| own.min(self.max_standby_replicas))
    }
}
