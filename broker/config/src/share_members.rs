//! Reads the membership settings among the `group.share.*` properties.

use super::ConfigError;
use super::consumer_groups::read_group_timing;
use super::error::conflict;
use super::settings::Settings;
use weir_coordinator::group::{Family, ShareGroupConfig};

/// The only supported assignor: its short name and its Kafka class name.
const SIMPLE_ASSIGNOR_NAMES: [&str; 2] = ["simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"];

pub(super) fn read(settings: &Settings, node_id: i32) -> Result<ShareGroupConfig, ConfigError> {
    let property = "group.share.assignors";
    if !matches!(&settings.list(property)[..], [name] if SIMPLE_ASSIGNOR_NAMES.contains(&name.as_str())) {
        let problem = format!("{property} must be simple: it takes one assignor, and Weir cannot load Java classes");
        return Err(conflict(settings, property, problem));
    }
    let timing = read_group_timing(settings, Family::Share, node_id)?;
    Ok(ShareGroupConfig {
        timing,
        max_size: settings.count("group.share.max.size"),
        max_retry_pause_ms: settings.count("group.share.initialize.retry.interval.ms") as u64,
    })
}
