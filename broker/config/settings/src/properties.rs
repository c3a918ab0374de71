//! The table of properties: Kafka 4.4's, as its brokers report and check them, and Weir's own.
//!
//! Invariant: every row of `definitions.tsv` parses and its default passes its own check (tested), so that nothing that
//! reads the table can fail at run time.

use std::collections::BTreeMap;
use std::sync::LazyLock;

pub use super::property::{Check, Class, ConfigType, Property, Reason, Scope, Update};
use super::similarity::EnteredName;
use super::topic::SYNONYMS;

/// The kind of property that a broker configuration name refers to.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum BrokerName {
    /// A regular broker property.
    Property(&'static Property),
    /// A property for one listener (`listener.name.<listener>.…`), possibly for one SASL mechanism of it.
    OfListener(&'static Property),
    /// A name under a plugin's prefix. Such names are not listed in the table.
    OfPlugin(Reason),
}

#[derive(Default)]
struct PropertyTable {
    broker: BTreeMap<&'static str, Property>,
    topic: BTreeMap<&'static str, Property>,
    group: BTreeMap<&'static str, Property>,
    client_metrics: BTreeMap<&'static str, Property>,
}

static TABLE: LazyLock<PropertyTable> = LazyLock::new(|| {
    let mut table = PropertyTable::default();
    for row in include_str!("definitions.tsv")
        .lines()
        .filter(|row| !row.starts_with('#'))
    {
        let property = Property::from_row(row).expect("every row of definitions.tsv parses, a test reads them all");
        let section = match property.scope {
            Scope::Broker | Scope::BrokerInternal | Scope::Retired => &mut table.broker,
            Scope::Topic | Scope::TopicInternal => &mut table.topic,
            Scope::Group => &mut table.group,
            Scope::ClientMetrics => &mut table.client_metrics,
        };
        section.insert(property.name, property);
    }
    table
});

/// Prefixes of plugin properties, each with the reason why they have no effect.
const PLUGIN_PREFIXES: [(&str, Reason); 6] = [
    ("config.providers.", Reason::ConfigProvider),
    ("log4j.", Reason::Logging),
    ("log4j2.", Reason::Logging),
    ("metrics.jmx.", Reason::Metrics),
    ("rlmm.config.", Reason::RemoteStorage),
    ("rsm.config.", Reason::RemoteStorage),
];

/// Properties that list the metadata quorum. Their only effect is that the nodes are counted at startup.
const QUORUM_PROPERTIES: [&str; 2] = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];

/// The per-listener properties other than `ssl.*` and `sasl.*`.
const LISTENER_PROPERTIES: [&str; 5] = [
    "connections.max.reauth.ms",
    "max.connection.creation.rate",
    "max.connections",
    "num.network.threads",
    "principal.builder.class",
];

/// All broker properties, including internal ones, ordered by name.
pub fn broker_properties() -> impl Iterator<Item = &'static Property> {
    TABLE.broker.values()
}

/// All topic properties, including internal ones, ordered by name.
pub fn topic_properties() -> impl Iterator<Item = &'static Property> {
    TABLE.topic.values()
}

/// Every property of a group, ordered by name.
pub fn group_properties() -> impl Iterator<Item = &'static Property> {
    TABLE.group.values()
}

/// All client metrics properties, ordered by name.
pub fn client_metrics_properties() -> impl Iterator<Item = &'static Property> {
    TABLE.client_metrics.values()
}

/// Looks up a broker property by exact name.
pub fn broker_property(name: &str) -> Option<&'static Property> {
    TABLE.broker.get(name)
}

/// Looks up a topic property by exact name.
pub fn topic_property(name: &str) -> Option<&'static Property> {
    TABLE.topic.get(name)
}

/// Looks up a group property by exact name.
pub fn group_property(name: &str) -> Option<&'static Property> {
    TABLE.group.get(name)
}

/// Looks up a client metrics property by exact name.
pub fn client_metrics_property(name: &str) -> Option<&'static Property> {
    TABLE.client_metrics.get(name)
}

/// Resolves a name in `server.properties`. Returns `None` if it is unknown.
pub fn find_broker_name(name: &str) -> Option<BrokerName> {
    if let Some(property) = broker_property(name) {
        return Some(BrokerName::Property(property));
    }
    if let Some(rest) = name.strip_prefix("listener.name.") {
        let (_listener, rest) = rest.split_once('.')?;
        return listener_property(rest).map(BrokerName::OfListener);
    }
    let (_, reason) = PLUGIN_PREFIXES.iter().find(|(prefix, _)| name.starts_with(prefix))?;
    Some(BrokerName::OfPlugin(*reason))
}

/// Whether the property affects Weir. An unknown name counts as effective, because it may be a typo.
pub fn has_effect(name: &str) -> bool {
    match find_broker_name(name) {
        Some(BrokerName::Property(property) | BrokerName::OfListener(property)) => {
            !matches!(property.class, Class::Ignored(_)) || QUORUM_PROPERTIES.contains(&property.name)
        }
        Some(BrokerName::OfPlugin(_)) => false,
        None => true,
    }
}

/// Resolves the part after `listener.name.<listener>.`. A SASL property may have a mechanism prefix.
fn listener_property(rest: &str) -> Option<&'static Property> {
    let of_listener =
        |name: &str| name.starts_with("ssl.") || name.starts_with("sasl.") || LISTENER_PROPERTIES.contains(&name);
    if of_listener(rest) {
        return broker_property(rest);
    }
    let (_mechanism, sasl) = rest.split_once('.')?;
    broker_property(sasl).filter(|_| sasl.starts_with("sasl.") || sasl == "connections.max.reauth.ms")
}

/// All properties that accept the prefix `listener.name.<listener>.`.
pub fn listener_properties() -> impl Iterator<Item = &'static Property> {
    broker_properties().filter(|property| listener_property(property.name).is_some())
}

/// The broker property that the user most likely meant, or empty if none is close. A topic property maps to its broker
/// synonym.
pub fn nearest_broker_name(name: &str) -> String {
    if let Some((_, brokers)) = SYNONYMS.iter().find(|(topic, _)| *topic == name) {
        return brokers[0].name.to_owned();
    }
    if let Some((listener, rest)) = name
        .strip_prefix("listener.name.")
        .and_then(|rest| rest.split_once('.'))
    {
        let nearest = nearest(rest, listener_properties().map(|property| property.name));
        return match nearest {
            "" => String::new(),
            nearest => format!("listener.name.{listener}.{nearest}"),
        };
    }
    let current = broker_properties().filter(|property| property.scope != Scope::Retired);
    nearest(name, current.map(|property| property.name)).to_owned()
}

/// The known topic property that a user most likely meant.
pub fn nearest_topic_name(name: &str) -> &'static str {
    nearest(name, topic_properties().map(|property| property.name))
}

/// The known name most similar to `name`, or empty if half of its characters would have to change.
pub fn nearest(name: &str, known: impl Iterator<Item = &'static str>) -> &'static str {
    // Truncate hostile input: the edit distance costs the product of both lengths.
    let name: String = name.chars().take(128).collect();
    let less_than_half = name.chars().count().saturating_sub(1) / 2;
    let typed = EnteredName::new(&name);
    known
        .filter_map(|known| Some((typed.distance(known, less_than_half)?, known)))
        .min_by_key(|(distance, _)| *distance)
        .map_or("", |(_, known)| known)
}
