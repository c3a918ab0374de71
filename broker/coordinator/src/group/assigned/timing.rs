//! The intervals that each family of groups has, and what a group sets of them for itself.

use node::metadata::image::{Image, ResourceType};

use super::Family;

/// The times of one family's groups, in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timing {
    /// Whose they are: what stands for `<family>` below.
    pub family: Family,
    /// `group.<family>.session.timeout.ms`
    pub session_timeout: Bounded,
    /// `group.<family>.heartbeat.interval.ms`
    pub heartbeat_interval: Bounded,
    /// `group.<family>.assignment.interval.ms`: the least time between two assignments of a group. It alone can be changed while the
    /// broker runs.
    pub assignment_interval: Bounded,
    /// `weir.group.settling.heartbeat.interval.ms`: the interval of a member that has just joined, or waits for its assignment.
    pub settling_heartbeat_interval_ms: i32,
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

impl Timing {
    /// Kafka 4.4's defaults, which are the same for all families.
    pub(crate) fn default_of(family: Family) -> Self {
        let bounded = |default_ms, min_ms, max_ms| Bounded {
            default_ms,
            min_ms,
            max_ms,
        };
        Self {
            family,
            session_timeout: bounded(45_000, 45_000, 60_000),
            heartbeat_interval: bounded(5_000, 5_000, 15_000),
            assignment_interval: bounded(1_000, 0, 15_000),
            settling_heartbeat_interval_ms: 500,
            node_id: String::new(),
        }
    }

    pub(crate) fn session_timeout_ms(&self, group: &str, image: &Image) -> i32 {
        let name = match self.family {
            Family::Consumer => "consumer.session.timeout.ms",
            Family::Share => "share.session.timeout.ms",
            Family::Streams => "streams.session.timeout.ms",
        };
        self.session_timeout.or_default(of_group(image, group, name))
    }

    pub(crate) fn heartbeat_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let name = match self.family {
            Family::Consumer => "consumer.heartbeat.interval.ms",
            Family::Share => "share.heartbeat.interval.ms",
            Family::Streams => "streams.heartbeat.interval.ms",
        };
        self.heartbeat_interval.or_default(of_group(image, group, name))
    }

    /// What is set for the group, else for this broker, else for all brokers.
    pub(crate) fn assignment_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let (name, brokers_name) = match self.family {
            Family::Consumer => (
                "consumer.assignment.interval.ms",
                "group.consumer.assignment.interval.ms",
            ),
            Family::Share => ("share.assignment.interval.ms", "group.share.assignment.interval.ms"),
            Family::Streams => ("streams.assignment.interval.ms", "group.streams.assignment.interval.ms"),
        };
        let of_broker = |id: &str| number(image, ResourceType::Broker, id, brokers_name);
        let set = of_group(image, group, name)
            .or_else(|| of_broker(&self.node_id))
            .or_else(|| of_broker(""));
        self.assignment_interval.or_default(set)
    }
}

impl Bounded {
    /// What was set may be older than the bounds.
    fn or_default(self, set_ms: Option<i32>) -> i32 {
        set_ms.map_or(self.default_ms, |set_ms| set_ms.max(self.min_ms).min(self.max_ms))
    }
}

/// A number that a group has set for itself.
pub(crate) fn of_group(image: &Image, group: &str, name: &str) -> Option<i32> {
    number(image, ResourceType::Group, group, name)
}

fn number(image: &Image, kind: ResourceType, resource: &str, name: &str) -> Option<i32> {
    image.overrides(kind, resource).get(name)?.trim().parse().ok()
}
