//! Configuration resources and their overrides.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

/// The values that were set on a resource, by property name.
pub type Overrides = BTreeMap<String, String>;

/// Whether a boolean property is set to true.
pub fn is_true(overrides: &Overrides, name: &str) -> bool {
    matches!(overrides.get(name), Some(value) if value.trim().eq_ignore_ascii_case("true"))
}

/// The property that stops new replicas from being placed on a broker.
pub const CORDONED: &str = "cordoned.log.dirs";

/// The approximate memory overhead of a resource's override map, excluding its name.
const RESOURCE_OVERHEAD_BYTES: usize = 600;
/// The approximate memory overhead of an override, excluding its name and value.
const OVERRIDE_OVERHEAD_BYTES: usize = 64;

/// The approximate memory used by a resource's overrides, or 0 if it has none.
pub fn config_bytes(resource: &str, overrides: &Overrides) -> usize {
    let all = overrides.iter().map(|(name, value)| override_bytes(name, value));
    match overrides.is_empty() {
        true => 0,
        false => resource_bytes(resource) + all.sum::<usize>(),
    }
}

pub(super) fn resource_bytes(resource: &str) -> usize {
    RESOURCE_OVERHEAD_BYTES + resource.len()
}

pub(super) fn override_bytes(name: &str, value: &str) -> usize {
    OVERRIDE_OVERHEAD_BYTES + name.len() + value.len()
}

/// The resource types whose configuration is stored in the metadata, numbered as in Kafka's `ConfigResource.Type`.
/// Broker loggers (8) are excluded: they are local to a broker and not persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum ResourceType {
    /// A topic, by name.
    Topic = 2,
    /// A broker, by its id in decimal; the empty name stands for all brokers.
    Broker = 4,
    /// A subscription of client metrics, by name.
    ClientMetrics = 16,
    /// A group, by id.
    Group = 32,
    /// A cluster link, by name. Specific to Weir; Kafka's codes are powers of two.
    Link = 120,
}

impl ResourceType {
    /// Returns `None` if the type is unknown or not stored in the metadata.
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Topic, Self::Broker, Self::ClientMetrics, Self::Group, Self::Link]
            .into_iter()
            .find(|kind| kind.code() == code)
    }

    /// The type's code in the Kafka protocol.
    pub fn code(self) -> i8 {
        self as i8
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    pub kind: ResourceType,
    pub name: String,
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            ResourceType::Topic => "topic",
            ResourceType::Broker if self.name.is_empty() => return f.write_str("cluster-wide broker default"),
            ResourceType::Broker => "broker",
            ResourceType::ClientMetrics => "client metrics",
            ResourceType::Group => "group",
            ResourceType::Link => "link",
        };
        write!(f, "{kind} '{}'", self.name)
    }
}

/// Whether a value of `cordoned.log.dirs` covers all `count` log directories of a node.
pub fn are_all_named(value: &str, count: usize) -> bool {
    let names = value.split(',').map(str::trim).filter(|name| !name.is_empty());
    let names: BTreeSet<&Path> = names.map(Path::new).collect();
    names.contains(Path::new("*")) || names.len() >= count
}
