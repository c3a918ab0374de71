//! Those of the properties `group.share.*` that are about members.

use super::ConfigError;
use super::consumer_groups::{conflict, timing};
use super::settings::Settings;
use weir_coordinator::group::{Family, ShareGroupConfig};

/// The one assignor, by its name and by its class in Kafka.
const SIMPLE: [&str; 2] = ["simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"];

/// What the broker of this id has for the members of share groups.
pub(super) fn read(settings: &Settings, node_id: i32) -> Result<ShareGroupConfig, ConfigError> {
    let property = "group.share.assignors";
    if !matches!(&settings.list(property)[..], [name] if SIMPLE.contains(&name.as_str())) {
        let problem = format!("{property} must be simple: it takes one assignor, and Weir cannot load Java classes");
        return Err(conflict(settings, property, problem));
    }
    let timing = timing(settings, Family::Share, node_id)?;
    Ok(ShareGroupConfig {
        timing,
        max_size: settings.count("group.share.max.size"),
        max_retry_pause_ms: settings.count("group.share.initialize.retry.interval.ms") as u64,
    })
}
