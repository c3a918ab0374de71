//! The properties `group.streams.*`, and their per-group overrides.

use std::collections::BTreeSet;

use weir_metadata::image::{Image, ResourceType};

use super::timing::{group_override, read_group_timing};
use super::{Family, Timing};
use crate::{ConfigError, Origin, Settings, conflict};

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

    pub fn task_offset_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let own = group_override(image, group, "streams.task.offset.interval.ms");
        own.map_or(self.task_offset_interval_ms, |own| {
            own.max(self.min_task_offset_interval_ms)
        })
    }

    pub fn required_tags<'a>(&'a self, group: &str, image: &'a Image) -> Vec<&'a str> {
        match image
            .overrides(ResourceType::Group, group)
            .get("streams.rack.aware.assignment.tags")
        {
            Some(own) => own.split(',').map(str::trim).filter(|tag| !tag.is_empty()).collect(),
            None => self.required_tags.iter().map(String::as_str).collect(),
        }
    }

    pub fn initial_rebalance_delay_ms(&self, group: &str, image: &Image) -> i32 {
        group_override(image, group, "streams.initial.rebalance.delay.ms").unwrap_or(self.initial_rebalance_delay_ms)
    }

    pub fn standby_replicas(&self, group: &str, image: &Image) -> i32 {
        let own = group_override(image, group, "streams.num.standby.replicas");
        own.map_or(self.standby_replicas, |own| own.min(self.max_standby_replicas))
    }
}

pub fn read(settings: &Settings, node_id: i32) -> Result<StreamsConfig, ConfigError> {
    let timing = read_group_timing(settings, Family::Streams, node_id)?;
    let [name, max] = [
        "group.streams.num.standby.replicas",
        "group.streams.max.standby.replicas",
    ];
    let warmups = ["group.streams.num.warmup.replicas", "group.streams.max.warmup.replicas"];
    let intervals = [
        "group.streams.min.task.offset.interval.ms",
        "group.streams.task.offset.interval.ms",
    ];
    for [lower, upper] in [[name, max], warmups, intervals] {
        if settings.int(lower) > settings.int(upper) {
            return Err(conflict(settings, lower, format!("{lower} must not exceed {upper}")));
        }
    }
    let protocols = settings.list("group.coordinator.rebalance.protocols");
    Ok(StreamsConfig {
        is_enabled: protocols.iter().any(|protocol| protocol == "streams"),
        timing,
        initial_rebalance_delay_ms: settings.int("group.streams.initial.rebalance.delay.ms"),
        standby_replicas: settings.int(name),
        max_standby_replicas: settings.int(max),
        max_size: settings.count("group.streams.max.size"),
        min_task_offset_interval_ms: settings.int(intervals[0]),
        task_offset_interval_ms: settings.int(intervals[1]),
        acceptable_recovery_lag: settings.long("group.streams.acceptable.recovery.lag"),
        required_tags: settings.list("group.streams.rack.aware.assignment.tags"),
        keeps_topology_descriptions: settings
            .text("group.streams.topology.description.plugin.class")
            .is_some_and(|class| !class.is_empty()),
    })
}

/// Rejects empty or duplicate tags in a group's rack-aware assignment tags.
pub fn check_tags(name: &str, text: &str, origin: &Origin) -> Result<(), ConfigError> {
    if name != "streams.rack.aware.assignment.tags" || text.trim().is_empty() {
        return Ok(());
    }
    let mut seen = BTreeSet::new();
    match text
        .split(',')
        .map(str::trim)
        .all(|tag| !tag.is_empty() && seen.insert(tag))
    {
        true => Ok(()),
        false => Err(ConfigError::Conflict {
            origin: origin.clone(),
            problem: format!("{name} must not have empty or duplicate tags"),
        }),
    }
}
