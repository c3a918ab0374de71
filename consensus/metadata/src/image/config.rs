//! Which resources have configuration, and what a resource's overrides are.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

/// The values that were set on a resource, by property name.
pub type Overrides = BTreeMap<String, String>;

/// The property by which a broker is kept from getting replicas.
pub const CORDONED: &str = "cordoned.log.dirs";

/// About the bytes that a resource with overrides takes in memory, beside its name: the map of them.
const RESOURCE_BYTES: usize = 600;
/// The same for one override beside its texts.
const OVERRIDE_BYTES: usize = 64;

/// What the overrides of a resource take in memory, about; nothing where it has none.
pub fn config_bytes(resource: &str, overrides: &Overrides) -> usize {
    let all = overrides.iter().map(|(name, value)| override_bytes(name, value));
    match overrides.is_empty() {
        true => 0,
        false => resource_bytes(resource) + all.sum::<usize>(),
    }
}

pub(super) fn resource_bytes(resource: &str) -> usize {
    RESOURCE_BYTES + resource.len()
}

pub(super) fn override_bytes(name: &str, value: &str) -> usize {
    OVERRIDE_BYTES + name.len() + value.len()
}

/// A kind of resource whose configuration is kept in the metadata, with Kafka's numbers (`ConfigResource.Type`).
/// Broker loggers (8) are not among them: they are a broker's own, and forgotten when it stops.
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
    /// A link from another cluster, by name. Weir's own: Kafka's numbers are powers of two.
    Link = 120,
}

impl ResourceType {
    /// The kind with that number, if it is one that is kept.
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Topic, Self::Broker, Self::ClientMetrics, Self::Group, Self::Link]
            .into_iter()
            .find(|kind| kind.code() == code)
    }

    /// Kafka's number.
    pub fn code(self) -> i8 {
        self as i8
    }
}

/// One resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    /// Its kind.
    pub kind: ResourceType,
    /// Its name.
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

/// Whether a value of `cordoned.log.dirs` names all directories of a node that has so many.
pub fn are_all_named(value: &str, count: usize) -> bool {
    let names = value.split(',').map(str::trim).filter(|name| !name.is_empty());
    let names: BTreeSet<&Path> = names.map(Path::new).collect();
    names.contains(Path::new("*")) || names.len() >= count
}
