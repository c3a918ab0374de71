//! Builds the data for DescribeConfigs: values, their sources and their synonyms.
//!
//! Invariant: a resource lists the properties that Kafka reports, plus Weir's own. An entry's source is the source of
//! its effective value. Sensitive values are never returned.

use std::collections::BTreeSet;

use super::broker::BrokerConfig;
use super::properties::{self, BrokerName, ConfigType, Property};
use super::settings::Settings;
use super::source::ConfigSource;
use super::topic::{BrokerSynonym, Effective, TopicKind};
use super::{Value, effective, node_id};
use node::metadata::image::Overrides;

/// A value of a property, or of one of its synonyms, from one source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub name: String,
    /// The value, in this synonym's unit; `None` if sensitive.
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// One property of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// `None` if the property is unset or sensitive.
    pub value: Option<String>,
    pub kind: ConfigType,
    pub source: ConfigSource,
    /// Whether a change needs a restart. Also set for Weir-specific topic properties ([`is_weir_specific`]).
    pub read_only: bool,
    /// Whether the value is hidden from clients.
    pub sensitive: bool,
    /// The values from all sources, highest precedence first.
    pub synonyms: Vec<ConfigSynonym>,
    pub documentation: String,
}

impl ConfigSynonym {
    fn new(name: &str, value: Option<String>, source: ConfigSource) -> Self {
        let name = name.to_owned();
        ConfigSynonym { name, value, source }
    }
}

impl ConfigEntry {
    /// Whether the value is the built-in default.
    pub fn is_default(&self) -> bool {
        self.source == ConfigSource::Default
    }

    /// Replaces the default that the table of properties lists with the one that this broker uses.
    pub fn set_default(&mut self, value: String) {
        let is_default = |it: &&mut ConfigSynonym| it.source == ConfigSource::Default && it.name == self.name;
        for synonym in self.synonyms.iter_mut().filter(is_default) {
            synonym.value = Some(value.clone());
        }
        if self.is_default() {
            self.value = Some(value);
        }
    }

    fn new(property: &Property, name: &str, value: Option<String>, synonyms: Vec<ConfigSynonym>) -> Self {
        ConfigEntry {
            name: name.to_owned(),
            value: value.filter(|_| !property.is_sensitive()),
            kind: property.kind,
            source: synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source),
            read_only: property.needs_restart(),
            sensitive: property.is_sensitive(),
            synonyms,
            documentation: property.documentation().into_owned(),
        }
    }
}

/// Whether Kafka lacks this property. Such a topic property is reported as read-only although it can be set: MirrorMaker copies all
/// writable properties, and Kafka rejects a topic's whole configuration if one name is unknown.
pub fn is_weir_specific(name: &str) -> bool {
    name == "write.caching" || name.starts_with("kv.") || name.starts_with("weir.")
}

/// A topic's properties, ordered by name.
pub fn describe_topic(broker: &BrokerConfig, overrides: &Overrides, kind: TopicKind) -> Vec<ConfigEntry> {
    let effective = Effective {
        broker: broker.settings(),
        overrides,
        kind,
    };
    let entry = |property: &'static Property| {
        let own = effective.overridden(property);
        if !property.is_reported() && own.is_none() {
            return None;
        }
        let mut synonyms = broker_synonyms(broker.settings(), effective.synonyms(property.name));
        let value = match own {
            Some(value) => {
                let value = Some(value.to_string());
                let own = ConfigSynonym::new(property.name, value.clone(), ConfigSource::DynamicTopic);
                synonyms.insert(0, own);
                value
            }
            None => effective.inherited(property).to_text(),
        };
        let mut entry = ConfigEntry::new(property, property.name, value, synonyms);
        entry.read_only |= is_weir_specific(property.name);
        Some(entry)
    };
    properties::topic_properties().filter_map(entry).collect()
}

/// The value of a topic property if the topic does not override it.
pub fn default_of_topic(broker: &BrokerConfig, name: &str) -> Option<String> {
    let overrides = &Overrides::new();
    let effective = Effective {
        broker: broker.settings(),
        overrides,
        kind: TopicKind::User,
    };
    let property = properties::topic_property(name)?;
    effective.inherited(property).to_text()
}

/// A broker's properties, ordered by name: all that Kafka reports, plus any others that are set.
pub fn describe_broker(broker: &BrokerConfig) -> Vec<ConfigEntry> {
    let settings = broker.settings();
    let reported = properties::broker_properties().filter(|it| it.is_reported());
    let mut names: BTreeSet<&str> = reported.map(|it| it.name).collect();
    names.extend(settings.names());
    names.iter().filter_map(|name| broker_entry(broker, name)).collect()
}

/// The cluster-wide dynamic broker properties, ordered by name.
pub fn describe_all_brokers(broker: &BrokerConfig) -> Vec<ConfigEntry> {
    let for_all = |mut entry: ConfigEntry| {
        entry
            .synonyms
            .retain(|synonym| synonym.source == ConfigSource::DynamicDefaultBroker);
        let synonym = entry.synonyms.iter().find(|synonym| synonym.name == entry.name)?;
        entry.value = synonym.value.clone();
        entry.source = synonym.source;
        Some(entry)
    };
    describe_broker(broker).into_iter().filter_map(for_all).collect()
}

/// A group's properties, ordered by name.
pub fn describe_group(broker: &BrokerConfig, overrides: &Overrides) -> Vec<ConfigEntry> {
    let entry = |property: &'static Property| {
        let of_broker = broker_synonym(property);
        // Kafka reports its internal settings only if they are set.
        let is_set = |name| broker.settings().at(ConfigSource::StaticBroker, name).is_some();
        if of_broker.is_some_and(|it| !it.is_reported() && !is_set(it.name)) && !overrides.contains_key(property.name) {
            return None;
        }
        let of_broker = of_broker.map(|it| it.name);
        let list = match of_broker {
            Some(name) => broker_synonyms(broker.settings(), &[BrokerSynonym { name, unit: 1 }]),
            // Without a broker synonym, Kafka lists the property itself.
            None => vec![ConfigSynonym {
                name: property.name.to_owned(),
                value: property.default_value().to_text(),
                source: ConfigSource::Default,
            }],
        };
        let inherited = of_broker.map_or_else(|| property.default_value(), |name| broker.settings().value(name));
        Some(entry_from_overrides(
            property,
            overrides,
            ConfigSource::Group,
            inherited,
            list,
        ))
    };
    properties::group_properties().filter_map(entry).collect()
}

/// The broker's property that gives a group's property its default.
fn broker_synonym(property: &Property) -> Option<&'static Property> {
    match property.name {
        "streams.assignor.name" => properties::broker_property("group.streams.assignors"),
        name => properties::broker_property(&format!("group.{name}")),
    }
}

/// The properties of a subscription to client metrics, ordered by name.
pub fn describe_client_metrics(overrides: &Overrides) -> Vec<ConfigEntry> {
    let entry = |property: &'static Property| {
        let default = property.default_value();
        entry_from_overrides(property, overrides, ConfigSource::ClientMetrics, default, Vec::new())
    };
    properties::client_metrics_properties().map(entry).collect()
}

fn entry_from_overrides(
    property: &Property,
    overrides: &Overrides,
    source: ConfigSource,
    inherited: Value,
    mut synonyms: Vec<ConfigSynonym>,
) -> ConfigEntry {
    let own = overrides.get(property.name).and_then(|text| property.parse(text).ok());
    if let Some(value) = &own {
        synonyms.insert(0, ConfigSynonym::new(property.name, Some(value.to_string()), source));
    }
    ConfigEntry::new(property, property.name, own.unwrap_or(inherited).to_text(), synonyms)
}

/// Broker properties that can only be set dynamically. Kafka reports no default for them.
const DYNAMIC_ONLY: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

fn broker_entry(broker: &BrokerConfig, name: &str) -> Option<ConfigEntry> {
    let settings = broker.settings();
    let (property, base) = match properties::find_broker_name(name) {
        Some(BrokerName::Property(property)) => (property, None),
        Some(BrokerName::OfListener(property)) => (property, Some(property.name)),
        // A plugin's property may be a secret, so its value is hidden.
        Some(BrokerName::OfPlugin(reason)) => return Some(unrecognized_property_entry(name, reason)),
        None => {
            settings.at(ConfigSource::StaticBroker, name)?;
            return Some(unrecognized_property_entry(name, properties::Reason::Unknown));
        }
    };
    let groups = super::topic::SYNONYMS.iter().map(|(_, synonyms)| *synonyms);
    let mut groups = groups.filter(|synonyms| synonyms.len() > 1);
    let names: Vec<&str> = match groups.find(|synonyms| synonyms.iter().any(|synonym| synonym.name == name)) {
        // An exception among the synonym groups: this property does not list `log.flush.interval.ms` as a synonym.
        Some(_) if name == "log.flush.scheduler.interval.ms" => vec![name],
        Some(synonyms) => synonyms.iter().map(|synonym| synonym.name).collect(),
        None => std::iter::once(name).chain(base).collect(),
    };
    let mut synonyms = collect_synonyms(settings, &names, property.is_sensitive());
    if DYNAMIC_ONLY.contains(&name) {
        synonyms.retain(|synonym| synonym.source != ConfigSource::Default);
    }
    // The list starts at the first value set under the property's own name.
    let first = synonyms.iter().position(|synonym| synonym.name == name);
    synonyms.drain(..first.unwrap_or(synonyms.len()));
    let value = match name {
        "node.id" | "broker.id" => {
            adjust_node_id_synonyms(broker, name, &mut synonyms);
            match synonyms.first() {
                Some(synonym) if name == "broker.id" => synonym.value.clone(),
                _ => Some(broker.node_id.to_string()),
            }
        }
        _ => effective::raised_value(settings, name).or_else(|| settings.value(name).to_text()),
    };
    let mut entry = ConfigEntry::new(property, name, value, synonyms);
    if let Some(default) = effective::default_value(broker, name) {
        entry.set_default(default);
    }
    Some(entry)
}

/// A configured id is reported under both `node.id` and `broker.id`. Kafka then reports no default for `node.id`.
fn adjust_node_id_synonyms(broker: &BrokerConfig, name: &str, synonyms: &mut Vec<ConfigSynonym>) {
    let source = ConfigSource::StaticBroker;
    let is_given = node_id::is_given(broker.settings());
    synonyms.retain(|synonym| synonym.source != source && !(is_given && name == "node.id"));
    if is_given {
        synonyms.insert(0, ConfigSynonym::new(name, Some(broker.node_id.to_string()), source));
    }
}

fn unrecognized_property_entry(name: &str, reason: properties::Reason) -> ConfigEntry {
    ConfigEntry {
        name: name.to_owned(),
        value: None,
        kind: ConfigType::Password,
        source: ConfigSource::StaticBroker,
        read_only: true,
        sensitive: true,
        synonyms: vec![ConfigSynonym::new(name, None, ConfigSource::StaticBroker)],
        documentation: format!("Accepted without effect: {}.", reason.text()),
    }
}

/// The broker synonyms of a topic property. As in Kafka (`ConfigHelper.createTopicConfigEntry`), the list starts at the
/// first value of the primary synonym, and is empty if there is none.
fn broker_synonyms(settings: &Settings, synonyms: &[BrokerSynonym]) -> Vec<ConfigSynonym> {
    let names: Vec<&str> = synonyms.iter().map(|synonym| synonym.name).collect();
    let mut found = collect_synonyms(settings, &names, false);
    let first = found
        .iter()
        .position(|found| Some(&found.name.as_str()) == names.first());
    found.drain(..first.unwrap_or(found.len()));
    found
}

/// All values of these properties, ordered by source precedence and then by the order of `names`.
fn collect_synonyms(settings: &Settings, names: &[&str], sensitive: bool) -> Vec<ConfigSynonym> {
    let at = |source: ConfigSource| {
        let synonym = move |name: &&str| {
            let value = settings.at(source, name)?;
            let value = (!sensitive).then(|| value.to_string());
            Some(ConfigSynonym::new(name, value, source))
        };
        names.iter().filter_map(synonym)
    };
    ConfigSource::OF_BROKERS.into_iter().flat_map(at).collect()
}
