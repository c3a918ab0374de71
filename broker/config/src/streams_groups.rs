//! The properties `group.streams.*`, and what they ask of each other.

use super::ConfigError;
use super::consumer_groups::{conflict, timing};
use super::settings::Settings;
use weir_coordinator::group::{Family, StreamsConfig};

/// What the broker of this id has for streams groups.
pub(super) fn read(settings: &Settings, node_id: i32) -> Result<StreamsConfig, ConfigError> {
    let timing = timing(settings, Family::Streams, node_id)?;
    let [name, max] = [
        "group.streams.num.standby.replicas",
        "group.streams.max.standby.replicas",
    ];
    if settings.int(name) > settings.int(max) {
        return Err(conflict(settings, name, format!("{name} must not exceed {max}")));
    }
    let protocols = settings.list("group.coordinator.rebalance.protocols");
    Ok(StreamsConfig {
        is_enabled: protocols.iter().any(|protocol| protocol == "streams"),
        timing,
        initial_rebalance_delay_ms: settings.int("group.streams.initial.rebalance.delay.ms"),
        standby_replicas: settings.int(name),
        max_standby_replicas: settings.int(max),
        max_size: settings.count("group.streams.max.size"),
    })
}
