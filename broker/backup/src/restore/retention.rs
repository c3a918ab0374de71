//! Whether retention will delete restored records as soon as the broker runs.

use node::metadata::image::ResourceType;
use node::metadata::topic_name::is_internal_topic;

use super::plan::Topic;
use crate::DEFAULT_RETENTION_MS;
use crate::manifest::ClusterState;

/// Whether any segment file of the topic is entirely older than the topic's retention. Assumes that the restored
/// broker's configuration file sets no retention or cleanup policy.
pub(super) fn has_expired_segment(topic: &Topic, state: &ClusterState, now_ms: i64) -> bool {
    let setting = |name: &str| {
        let mut defaults = (state.settings.iter()).filter(|(kind, ..)| *kind == ResourceType::Broker.code());
        let default = defaults.find_map(|(.., settings)| settings.get(&format!("log.{name}")));
        topic.settings.get(name).or(default)
    };
    let deletes = setting("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
    let retention_ms = setting("retention.ms").and_then(|ms| ms.trim().parse().ok());
    let retention_ms = retention_ms.unwrap_or(DEFAULT_RETENTION_MS);
    let mut segments = topic.ranges.iter().flat_map(|range| &range.segments);
    deletes
        && retention_ms >= 0
        && !is_internal_topic(&topic.name)
        && segments.any(|segment| (0..now_ms.saturating_sub(retention_ms)).contains(&segment.newest_ms))
}
