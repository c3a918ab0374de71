//! Timeouts and intervals of each group type, with per-group overrides.

use weir_metadata::image::{Image, ResourceType};

use super::Family;
use crate::{ConfigError, Settings, conflict};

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
    pub fn default_for(family: Family) -> Self {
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

    pub fn session_timeout_ms(&self, group: &str, image: &Image) -> i32 {
        let name = match self.family {
            Family::Consumer => "consumer.session.timeout.ms",
            Family::Share => "share.session.timeout.ms",
            Family::Streams => "streams.session.timeout.ms",
        };
        self.session_timeout
            .clamp_or_default(group_override(image, group, name))
    }

    pub fn heartbeat_interval_ms(&self, group: &str, image: &Image) -> i32 {
        let name = match self.family {
            Family::Consumer => "consumer.heartbeat.interval.ms",
            Family::Share => "share.heartbeat.interval.ms",
            Family::Streams => "streams.heartbeat.interval.ms",
        };
        self.heartbeat_interval
            .clamp_or_default(group_override(image, group, name))
    }

    /// Precedence: the group's override, this broker's, then the cluster-wide default.
    pub fn assignment_interval_ms(&self, group: &str, image: &Image) -> i32 {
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
pub(super) fn group_override(image: &Image, group: &str, name: &str) -> Option<i32> {
    int_override(image, ResourceType::Group, group, name)
}

fn int_override(image: &Image, kind: ResourceType, resource: &str, name: &str) -> Option<i32> {
    image.overrides(kind, resource).get(name)?.trim().parse().ok()
}

/// Reads the session, heartbeat and assignment timing of a group type.
pub(super) fn read_group_timing(settings: &Settings, family: Family, node_id: i32) -> Result<Timing, ConfigError> {
    let session_timeout = read_bounded_setting(settings, family, "session.timeout.ms")?;
    let heartbeat_interval = read_bounded_setting(settings, family, "heartbeat.interval.ms")?;
    if heartbeat_interval.default_ms >= session_timeout.default_ms {
        let name = format!("group.{family}.heartbeat.interval.ms");
        let problem = format!("{name} must be below group.{family}.session.timeout.ms");
        return Err(conflict(settings, &name, problem));
    }
    Ok(Timing {
        family,
        session_timeout,
        heartbeat_interval,
        assignment_interval: read_bounded_setting(settings, family, "assignment.interval.ms")?,
        settling_heartbeat_interval_ms: settings.int("weir.group.settling.heartbeat.interval.ms"),
        node_id: node_id.to_string(),
    })
}

pub(super) fn read_bounded_setting(settings: &Settings, family: Family, rest: &str) -> Result<Bounded, ConfigError> {
    let [name, min, max] = ["", "min.", "max."].map(|which| format!("group.{family}.{which}{rest}"));
    let [default_ms, min_ms, max_ms] = [&name, &min, &max].map(|name| settings.int(name));
    if !(min_ms..=max_ms).contains(&default_ms) {
        let problem = format!("{name} ({default_ms}) must be between {min} ({min_ms}) and {max} ({max_ms})");
        return Err(conflict(settings, &name, problem));
    }
    Ok(Bounded {
        default_ms,
        min_ms,
        max_ms,
    })
}
