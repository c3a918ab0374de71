//! The membership settings among `group.share.*`.

use super::timing::read_group_timing;
use super::{Family, Timing};
use crate::{ConfigError, Settings, conflict};

/// Settings of the members of share groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// Session timeout, heartbeat interval and assignment interval.
    pub timing: Timing,
    /// `group.share.max.size`
    pub max_size: usize,
    /// `group.share.initialize.retry.interval.ms`: the maximum backoff before a share state request is retried.
    pub max_retry_pause_ms: u64,
}

impl Default for ShareGroupConfig {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            timing: Timing::default_for(Family::Share),
            max_size: 200,
            max_retry_pause_ms: 30_000,
        }
    }
}

/// The only supported assignor: its short name and its Kafka class name.
const SIMPLE_ASSIGNOR_NAMES: [&str; 2] = ["simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"];

pub fn read(settings: &Settings, node_id: i32) -> Result<ShareGroupConfig, ConfigError> {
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
