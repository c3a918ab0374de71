//! Config validation and lookups for the controller, based on the property table.

use kafka_protocol::messages::create_topics_response::CreatableTopicConfigs;
use kafka_protocol::protocol::StrBytes;

use crate::client_metrics::Subscription;
use crate::properties::{self, ConfigType};
use crate::topic::{self, TopicKind};
use crate::{BrokerConfig, ConfigError, ConfigSchema, InvalidValue, describe, group};
use node::metadata::decide::{ConfigRules, Refusal, RefusalKind};
use node::metadata::image::{Image, Overrides, ResourceType};

/// The properties of each kind of resource, as this broker knows them.
#[derive(Clone, Copy)]
pub struct BrokerSchema<'a> {
    pub config: &'a BrokerConfig,
    /// The current metadata. Per-broker overrides are validated together with its cluster-wide overrides.
    pub image: &'a Image,
}

impl BrokerSchema<'_> {
    fn check(&self, kind: ResourceType, resource: &str, overrides: &Overrides) -> Result<(), Refusal> {
        let checked = match kind {
            ResourceType::Topic => topic::validate(self.config.settings(), overrides),
            ResourceType::Broker => self.check_broker(resource, overrides),
            ResourceType::Group => group::validate(self.config.settings(), overrides),
            ResourceType::ClientMetrics => Subscription::new(overrides).map(drop),
            ResourceType::Link => {
                let checked = link::definition::check_change(self.image, resource, overrides);
                return checked.map_err(|problem| Refusal::new(RefusalKind::Config, problem));
            }
        };
        checked.map_err(|error| Refusal::new(refusal_kind(kind, &error), client_error_message(kind, &error)))?;
        match kind {
            ResourceType::Topic => tables::check_settings(overrides),
            _ => Ok(()),
        }
    }

    fn check_ignoring_legacy(
        &self,
        kind: ResourceType,
        resource: &str,
        overrides: &Overrides,
        current: &Overrides,
    ) -> Result<(), Refusal> {
        let error = match self.check(kind, resource, overrides) {
            Ok(()) => return Ok(()),
            Err(error) => error,
        };
        if kind == ResourceType::Link || self.check(kind, resource, current).is_ok() {
            return Err(error);
        }
        // A stored value that is not allowed must not block changes to other properties.
        let is_legacy = |name: &String, value: &String| {
            let alone = Overrides::from([(name.clone(), value.clone())]);
            current.get(name) == Some(value) && self.check(kind, resource, &alone).is_err()
        };
        let mut valid = overrides.clone();
        valid.retain(|name, value| !is_legacy(name, value));
        if valid.len() == overrides.len() {
            return Err(error);
        }
        self.check(kind, resource, &valid)
    }

    fn check_broker(&self, resource: &str, overrides: &Overrides) -> Result<(), ConfigError> {
        let of = |name: &str| self.image.overrides(ResourceType::Broker, name);
        let own = self.config.node_id.to_string();
        let changed = match resource {
            "" => self.config.with_dynamic(overrides, of(&own)),
            _ => self.config.with_dynamic(of(""), overrides),
        };
        changed?.check_change_from(self.config)
    }
}

/// Kafka returns INVALID_REQUEST instead of INVALID_CONFIG for bad broker properties, and for client metrics properties
/// that are unknown or out of range.
fn refusal_kind(kind: ResourceType, error: &ConfigError) -> RefusalKind {
    let is_unknown_or_out_of_range = match error {
        ConfigError::Invalid { problem, .. } => matches!(problem, InvalidValue::OutOfRange { .. }),
        error => matches!(error, ConfigError::Unknown { .. }),
    };
    match kind {
        ResourceType::Broker => RefusalKind::Request,
        ResourceType::ClientMetrics if is_unknown_or_out_of_range => RefusalKind::Request,
        _ => RefusalKind::Config,
    }
}

/// The error message for clients. It keeps Kafka's wording for the kind of error, because scripts match on it.
fn client_error_message(kind: ResourceType, error: &ConfigError) -> String {
    match error {
        ConfigError::Unknown { name, nearest, .. } => {
            let what = match kind {
                ResourceType::Topic => "Unknown topic config name",
                ResourceType::Group => "Unknown group config name",
                ResourceType::ClientMetrics => "Unknown client metrics configuration",
                ResourceType::Link => "Unknown link config name",
                ResourceType::Broker => "Unknown broker config name",
            };
            match nearest.as_str() {
                "" => format!("{what}: {name}"),
                nearest => format!("{what}: {name}; did you mean {nearest}?"),
            }
        }
        ConfigError::Invalid {
            name, value, problem, ..
        } => format!("Invalid value {value} for configuration {name}: {problem}"),
        ConfigError::NotDynamic { name, how } => {
            format!("Cannot update {name} dynamically: it cannot be changed {how}")
        }
        other => other.to_string(),
    }
}

impl ConfigRules for BrokerSchema<'_> {
    fn wants_tie_breakers(&self) -> bool {
        self.config.settings().bool("weir.tie.breakers.enable")
    }

    fn validate(
        &self,
        kind: ResourceType,
        resource: &str,
        overrides: &Overrides,
        current: &Overrides,
    ) -> Result<(), Refusal> {
        if kind == ResourceType::Topic {
            crate::view::check(self.config, self.image, resource, overrides)?;
            tables::check_change(current, overrides)?;
            let marked = link::definition::check_marks(self.image, overrides, current);
            marked.map_err(|problem| Refusal::new(RefusalKind::Config, problem))?;
        }
        self.check_ignoring_legacy(kind, resource, overrides, current)?;
        match kind {
            ResourceType::Topic => weir_settings::check_tiering(self.config.settings(), resource, overrides, current),
            _ => Ok(()),
        }
    }
}

impl ConfigSchema for BrokerSchema<'_> {
    fn is_list(&self, kind: ResourceType, property: &str) -> bool {
        let property = match kind {
            ResourceType::Topic => properties::topic_property(property),
            ResourceType::Broker => properties::broker_property(property),
            // As in Kafka, whose controller does not know the property types of these resources.
            ResourceType::Group | ResourceType::ClientMetrics | ResourceType::Link => None,
        };
        property.is_some_and(|property| property.kind == ConfigType::List)
    }

    fn default_value(&self, kind: ResourceType, property: &str) -> Option<String> {
        let none = Overrides::new();
        let entries = match kind {
            ResourceType::Topic => return describe::default_of_topic(self.config, property),
            ResourceType::Broker => return self.config.settings().value(property).to_text(),
            ResourceType::Link => return None,
            ResourceType::Group => describe::describe_group(self.config, &none),
            ResourceType::ClientMetrics => describe::describe_client_metrics(&none),
        };
        entries.into_iter().find(|entry| entry.name == property)?.value
    }

    fn effective_topic_configs(&self, overrides: &Overrides) -> Vec<CreatableTopicConfigs> {
        let entries = describe::describe_topic(self.config, overrides, TopicKind::User);
        let shown = entries.into_iter().map(|entry| {
            // Return the value as it was given, without normalization.
            let value = overrides.get(&entry.name).cloned().or(entry.value);
            CreatableTopicConfigs::default()
                .with_name(StrBytes::from_string(entry.name))
                .with_value(value.map(StrBytes::from_string))
                .with_read_only(entry.read_only)
                .with_config_source(entry.source.id())
                .with_is_sensitive(entry.sensitive)
        });
        shown.collect()
    }
}
