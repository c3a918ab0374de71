//! Those of the properties `group.share.*` that are about members, and what a group sets of them for itself.

use node::metadata::image::{Image, ResourceType};

use crate::group::consumer::Bounded;

/// Settings of the members of share groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// `group.share.session.timeout.ms`
    pub session_timeout: Bounded,
    /// `group.share.heartbeat.interval.ms`
    pub heartbeat_interval: Bounded,
    /// `group.share.assignment.interval.ms`: the least time between two assignments of a group.
    pub assignment_interval: Bounded,
    /// `weir.group.settling.heartbeat.interval.ms`: the interval of a member that waits for partitions.
    pub settling_heartbeat_interval_ms: i32,
    /// `group.share.max.size`
    pub max_size: usize,
    /// `group.share.initialize.retry.interval.ms`: the longest pause before states are asked for again.
    pub max_retry_pause_ms: u64,
    /// `node.id`, under which the metadata has what was set for this broker while it runs.
    pub node_id: String,
}

impl Default for ShareGroupConfig {
    /// Kafka 4.3's defaults.
    fn default() -> Self {
        let bounded = |default_ms, min_ms, max_ms| Bounded {
            default_ms,
            min_ms,
            max_ms,
        };
        Self {
            session_timeout: bounded(45_000, 45_000, 60_000),
            heartbeat_interval: bounded(5_000, 5_000, 15_000),
            assignment_interval: bounded(1_000, 0, 15_000),
            settling_heartbeat_interval_ms: 500,
            max_size: 200,
            max_retry_pause_ms: 30_000,
            node_id: String::new(),
        }
    }
}

impl ShareGroupConfig {
    pub(super) fn session_timeout_ms(&self, group: &str, image: &Image) -> i32 {
        let own = number(image, ResourceType::Group, group, "share.session.timeout.ms");
        self.session_timeout.or_default(own)
    }

    pub(super) fn heartbeat_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let own = number(image, ResourceType::Group, group, "share.heartbeat.interval.ms");
        self.heartbeat_interval.or_default(own)
    }

    pub(super) fn assignment_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let of_broker = |id: &str| number(image, ResourceType::Broker, id, "group.share.assignment.interval.ms");
        let set = number(image, ResourceType::Group, group, "share.assignment.interval.ms")
            .or_else(|| of_broker(&self.node_id))
            .or_else(|| of_broker(""));
        self.assignment_interval.or_default(set)
    }
}

fn number(image: &Image, kind: ResourceType, resource: &str, name: &str) -> Option<i32> {
    image.overrides(kind, resource).get(name)?.trim().parse().ok()
}
