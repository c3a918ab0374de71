//! The properties `group.consumer.*`, and what a group sets for itself.

use node::metadata::image::{Image, Overrides, ResourceType};

use super::assignors::Assignor;

/// The one of the broker's properties that can be changed while it runs.
const ASSIGNMENT_INTERVAL: &str = "group.consumer.assignment.interval.ms";

/// Settings of consumer groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// `group.coordinator.rebalance.protocols` names `consumer`.
    pub is_enabled: bool,
    /// `group.consumer.session.timeout.ms`
    pub session_timeout: Bounded,
    /// `group.consumer.heartbeat.interval.ms`
    pub heartbeat_interval: Bounded,
    /// `group.consumer.assignment.interval.ms`: the least time between two assignments of a group.
    pub assignment_interval: Bounded,
    /// `weir.group.settling.heartbeat.interval.ms`: the interval of a member that has just joined, or waits for partitions.
    pub settling_heartbeat_interval_ms: i32,
    /// `group.consumer.max.size`
    pub max_size: usize,
    /// `group.consumer.assignors`; the first is for groups whose members name none.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`: a classic group with members may turn into a consumer group.
    pub may_upgrade: bool,
    /// The same for the way back.
    pub may_downgrade: bool,
    /// `group.consumer.regex.refresh.interval.ms`
    pub regex_refresh_interval_ms: u64,
    /// `node.id`, under which the metadata has what was set for this broker while it runs.
    pub node_id: String,
}

/// A time that a group may set for itself, within the broker's bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounded {
    /// For groups that do not.
    pub default_ms: i32,
    /// The least.
    pub min_ms: i32,
    /// The most.
    pub max_ms: i32,
}

impl Default for ConsumerConfig {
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
            settling_heartbeat_interval_ms: 500,
            max_size: i32::MAX as usize,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            may_upgrade: true,
            may_downgrade: true,
            regex_refresh_interval_ms: 600_000,
            node_id: String::new(),
        }
    }
}

impl ConsumerConfig {
    pub(super) fn session_timeout_ms(&self, group: &str, image: &Image) -> i32 {
        let own = of_group(image, group, "consumer.session.timeout.ms");
        self.session_timeout.or_default(own)
    }

    pub(super) fn heartbeat_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let own = of_group(image, group, "consumer.heartbeat.interval.ms");
        self.heartbeat_interval.or_default(own)
    }

    pub(super) fn assignment_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let of_broker = |id: &str| number(image.overrides(ResourceType::Broker, id), ASSIGNMENT_INTERVAL);
        let set = of_group(image, group, "consumer.assignment.interval.ms")
            .or_else(|| of_broker(&self.node_id))
            .or_else(|| of_broker(""));
        self.assignment_interval.or_default(set)
    }
}

impl Bounded {
    /// What was set may be older than the bounds.
    pub(crate) fn or_default(self, set_ms: Option<i32>) -> i32 {
        set_ms.map_or(self.default_ms, |set_ms| set_ms.max(self.min_ms).min(self.max_ms))
    }
}

pub(crate) fn of_group(image: &Image, group: &str, name: &str) -> Option<i32> {
    number(image.overrides(ResourceType::Group, group), name)
}

pub(crate) fn number(overrides: &Overrides, name: &str) -> Option<i32> {
    overrides.get(name)?.trim().parse().ok()
}
