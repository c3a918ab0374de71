//! The table of properties: Kafka 4.4's, as its brokers report and check them, and Weir's own.
//!
//! Invariant: every row of `properties.tsv` parses and its default passes its own check (tested), so that nothing that
//! reads the table can fail at run time.

use std::collections::BTreeMap;
use std::sync::LazyLock;

pub use super::property::{Check, Class, ConfigType, Property, Reason, Scope, Update};
use super::similarity::Typed;
use super::topic::SYNONYMS;

/// What the name of a broker's property stands for.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum BrokerName {
    /// A property.
    Property(&'static Property),
    /// A property for one listener (`listener.name.<listener>.…`), possibly for one SASL mechanism of it.
    OfListener(&'static Property),
    /// A name below a prefix that belongs to a plug-in, whose names nobody lists.
    OfPlugin(Reason),
}

#[derive(Default)]
struct Table {
    broker: BTreeMap<&'static str, Property>,
    topic: BTreeMap<&'static str, Property>,
    group: BTreeMap<&'static str, Property>,
    client_metrics: BTreeMap<&'static str, Property>,
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let mut table = Table::default();
    for row in include_str!("properties.tsv")
        .lines()
        .filter(|row| !row.starts_with('#'))
    {
        let property = Property::from_row(row).expect("every row of properties.tsv parses, a test reads them all");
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

/// Prefixes below which plug-ins have their own names, with the reason why those have no effect.
const PLUGIN_PREFIXES: [(&str, Reason); 6] = [
    ("config.providers.", Reason::ConfigProvider),
    ("log4j.", Reason::Logging),
    ("log4j2.", Reason::Logging),
    ("metrics.jmx.", Reason::Metrics),
    ("rlmm.config.", Reason::RemoteStorage),
    ("rsm.config.", Reason::RemoteStorage),
];

/// What names the nodes of the metadata quorum. They are counted at the start, though they have no other effect.
const COUNTED: [&str; 2] = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];

/// Beside `ssl.*` and `sasl.*`, what can be set for one listener.
const LISTENER_PROPERTIES: [&str; 5] = [
    "connections.max.reauth.ms",
    "max.connection.creation.rate",
    "max.connections",
    "num.network.threads",
    "principal.builder.class",
];

/// Every property of a broker, ordered by name, the unreported ones included.
pub fn broker_properties() -> impl Iterator<Item = &'static Property> {
    TABLE.broker.values()
}

/// Every property of a topic, ordered by name, the unreported ones included.
pub fn topic_properties() -> impl Iterator<Item = &'static Property> {
    TABLE.topic.values()
}

/// Every property of a group, ordered by name.
pub fn group_properties() -> impl Iterator<Item = &'static Property> {
    TABLE.group.values()
}

/// Every property of a subscription to client metrics, ordered by name.
pub fn client_metrics_properties() -> impl Iterator<Item = &'static Property> {
    TABLE.client_metrics.values()
}

/// The broker's property of exactly this name.
pub fn broker_property(name: &str) -> Option<&'static Property> {
    TABLE.broker.get(name)
}

/// The topic's property of exactly this name.
pub fn topic_property(name: &str) -> Option<&'static Property> {
    TABLE.topic.get(name)
}

/// The group's property of exactly this name.
pub fn group_property(name: &str) -> Option<&'static Property> {
    TABLE.group.get(name)
}

/// The property of this name of a subscription to client metrics.
pub fn client_metrics_property(name: &str) -> Option<&'static Property> {
    TABLE.client_metrics.get(name)
}

/// What a name in `server.properties` stands for; `None` where nobody knows it.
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

/// Whether anything here depends on what a name is set to; an unknown one may be a slip for one that has an effect.
pub fn has_effect(name: &str) -> bool {
    match find_broker_name(name) {
        Some(BrokerName::Property(property) | BrokerName::OfListener(property)) => {
            !matches!(property.class, Class::Ignored(_)) || COUNTED.contains(&property.name)
        }
        Some(BrokerName::OfPlugin(_)) => false,
        None => true,
    }
}

/// The property behind `listener.name.<listener>.`; a SASL property may stand behind its mechanism.
fn listener_property(rest: &str) -> Option<&'static Property> {
    let of_listener =
        |name: &str| name.starts_with("ssl.") || name.starts_with("sasl.") || LISTENER_PROPERTIES.contains(&name);
    if of_listener(rest) {
        return broker_property(rest);
    }
    let (_mechanism, sasl) = rest.split_once('.')?;
    if sasl.starts_with("sasl.") || sasl == "connections.max.reauth.ms" {
        broker_property(sasl)
    } else {
        None
    }
}

/// Every property that can be set for one listener, behind `listener.name.<listener>.`.
pub fn listener_properties() -> impl Iterator<Item = &'static Property> {
    broker_properties().filter(|property| listener_property(property.name).is_some())
}

/// The known name that a user most likely meant; empty where none is near. A topic's name leads to the broker's name for the same thing.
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
    nearest(
        name,
        broker_properties()
            .filter(|property| property.scope != Scope::Retired)
            .map(|property| property.name),
    )
    .to_owned()
}

/// The known topic property that a user most likely meant.
pub fn nearest_topic_name(name: &str) -> &'static str {
    nearest(name, topic_properties().map(|property| property.name))
}

/// The name nearest to one that is not known; empty where half of it would have to change.
pub fn nearest(name: &str, known: impl Iterator<Item = &'static str>) -> &'static str {
    // A hostile name can be long, and the distance costs the product of both lengths.
    let name: String = name.chars().take(128).collect();
    let less_than_half = name.chars().count().saturating_sub(1) / 2;
    let typed = Typed::new(&name);
    known
        .filter_map(|known| Some((typed.distance(known, less_than_half)?, known)))
        .min_by_key(|(distance, _)| *distance)
        .map_or("", |(_, known)| known)
}
