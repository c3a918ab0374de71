//! Timeouts and intervals of each group type, with per-group overrides.

use node::metadata::image::{Image, ResourceType};

use super::Family;

/// The timeouts and intervals of one group type, in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timing {
    /// The group type: `<family>` in the property names below.
    pub family: Family,
    /// `group.<family>.session.timeout.ms`
    pub session_timeout: Bounded,
    /// `group.<family>.heartbeat.interval.ms`
    pub heartbeat_interval: Bounded,
    /// `group.<family>.assignment.interval.ms`: the minimum time between two assignments of a group. The only setting
    /// here that is dynamic.
    pub assignment_interval: Bounded,
    /// `weir.group.settling.heartbeat.interval.ms`: the interval of a member that has just joined, or waits for its assignment.
    pub settling_heartbeat_interval_ms: i32,
    /// `node.id`, used to look up this broker's dynamic configuration.
    pub node_id: String,
}

/// A duration that a group may override, within the broker's bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounded {
    pub default_ms: i32,
    pub min_ms: i32,
    pub max_ms: i32,
}

impl Timing {
    /// Kafka 4.4's defaults, which are the same for all group types.
    pub(crate) fn default_for(family: Family) -> Self {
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
        self.session_timeout
            .clamp_or_default(group_override(image, group, name))
    }

    pub(crate) fn heartbeat_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let name = match self.family {
            Family::Consumer => "consumer.heartbeat.interval.ms",
            Family::Share => "share.heartbeat.interval.ms",
            Family::Streams => "streams.heartbeat.interval.ms",
        };
        self.heartbeat_interval
            .clamp_or_default(group_override(image, group, name))
    }

    /// Precedence: the group's override, this broker's, then the cluster-wide default.
    pub(crate) fn assignment_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let (name, brokers_name) = match self.family {
            Family::Consumer => (
                "consumer.assignment.interval.ms",
                "group.consumer.assignment.interval.ms",
            ),
            Family::Share => ("share.assignment.interval.ms", "group.share.assignment.interval.ms"),
            Family::Streams => ("streams.assignment.interval.ms", "group.streams.assignment.interval.ms"),
        };
        let of_broker = |id: &str| int_override(image, ResourceType::Broker, id, brokers_name);
        let set = group_override(image, group, name)
            .or_else(|| of_broker(&self.node_id))
            .or_else(|| of_broker(""));
        self.assignment_interval.clamp_or_default(set)
    }
}

impl Bounded {
    /// Clamps an override, which may predate the current bounds. Returns the default if there is none.
    fn clamp_or_default(self, set_ms: Option<i32>) -> i32 {
        set_ms.map_or(self.default_ms, |set_ms| set_ms.max(self.min_ms).min(self.max_ms))
    }
}

/// Returns an integer from the group's dynamic configuration.
pub(crate) fn group_override(image: &Image, group: &str, name: &str) -> Option<i32> {
    int_override(image, ResourceType::Group, group, name)
}

fn int_override(image: &Image, kind: ResourceType, resource: &str, name: &str) -> Option<i32> {
    image.overrides(kind, resource).get(name)?.trim().parse().ok()
}
