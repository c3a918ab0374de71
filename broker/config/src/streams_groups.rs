//! Reads and cross-validates the `group.streams.*` properties.

use std::collections::BTreeSet;

use super::ConfigError;
use super::consumer_groups::read_group_timing;
use super::error::conflict;
use super::settings::{Origin, Settings};
use weir_coordinator::group::{Family, StreamsConfig};

pub(super) fn read(settings: &Settings, node_id: i32) -> Result<StreamsConfig, ConfigError> {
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
pub(super) fn check_tags(name: &str, text: &str, origin: &Origin) -> Result<(), ConfigError> {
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
