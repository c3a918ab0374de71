//! DescribeConfigs 1–4 and IncrementalAlterConfigs 0–1.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use crate::cluster::{Cluster, Effect};
use crate::connection::Connection;
use crate::error::{ClientError, check_error_code, only_entry};
use crate::str_bytes;

const MAX_TOPICS_PER_REQUEST: usize = 1000;

/// The type of a config resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceKind {
    Topic = 2,
    /// A broker, named by its id. An empty name means the cluster-wide defaults.
    Broker = 4,
    /// The log levels of a broker.
    BrokerLogger = 8,
    /// A client metrics subscription.
    ClientMetrics = 16,
    /// A consumer group.
    Group = 32,
    /// A cluster link (Weir extension).
    Link = 120,
}

/// A config resource, such as a topic or a broker.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    pub kind: ResourceKind,
    /// The resource name, or the id of a broker.
    pub name: String,
}

impl Resource {
    pub fn topic(name: &str) -> Self {
        let (kind, name) = (ResourceKind::Topic, name.to_owned());
        Resource { kind, name }
    }

    /// The broker with this id. An empty id means the defaults of all brokers.
    pub fn broker(id: impl ToString) -> Self {
        let (kind, name) = (ResourceKind::Broker, id.to_string());
        Resource { kind, name }
    }

    /// Builds the DescribeConfigs entry for one setting, or for all if `None`.
    fn to_describe_resource(&self, setting: Option<&str>) -> DescribeConfigsResource {
        DescribeConfigsResource::default()
            .with_resource_type(self.kind as i8)
            .with_resource_name(str_bytes(&self.name))
            .with_configuration_keys(setting.map(|name| vec![str_bytes(name)]))
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            ResourceKind::Topic => "topic",
            ResourceKind::Broker if self.name.is_empty() => return f.write_str("all brokers"),
            ResourceKind::Broker => "broker",
            ResourceKind::BrokerLogger => "loggers of broker",
            ResourceKind::ClientMetrics => "client metrics",
            ResourceKind::Group => "group",
            ResourceKind::Link => "link",
        };
        write!(f, "{kind} {}", self.name)
    }
}

/// Kafka's code for the source of a config value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConfigSource(pub i8);

impl ConfigSource {
    /// A topic-level override.
    pub const TOPIC: Self = Self(1);
    /// The built-in default.
    pub const DEFAULT: Self = Self(5);

    /// Whether the value was set explicitly on the resource. For a broker, any static or dynamic config counts.
    pub fn is_set(self, kind: ResourceKind) -> bool {
        match kind {
            ResourceKind::Broker => (2..=4).contains(&self.0),
            ResourceKind::Topic | ResourceKind::Link => self == Self::TOPIC,
            ResourceKind::BrokerLogger => self.0 == 6,
            ResourceKind::ClientMetrics => self.0 == 7,
            ResourceKind::Group => self.0 == 8,
        }
    }

    /// The source's name in text and machine-readable output.
    pub fn name(self) -> &'static str {
        match self.0 {
            1 => "topic",
            2 => "broker",
            3 => "all brokers",
            4 => "file",
            5 => "default",
            6 => "logger",
            7 => "client-metrics",
            8 => "group",
            _ => "unknown",
        }
    }
}

/// A setting and its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// `None` for sensitive settings.
    pub value: Option<String>,
    pub source: ConfigSource,
    /// Whether the setting can only be set at startup.
    pub read_only: bool,
    pub sensitive: bool,
    /// Present if it was requested and the broker provides it.
    pub documentation: Option<String>,
}

/// An IncrementalAlterConfigs operation on one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigChange {
    Set(String, String),
    /// Reverts to the default.
    Unset(String),
    /// Appends to a list setting.
    Append(String, String),
    /// Removes from a list setting.
    Subtract(String, String),
}

impl ConfigChange {
    pub fn name(&self) -> &str {
        match self {
            Self::Set(name, _) | Self::Unset(name) | Self::Append(name, _) | Self::Subtract(name, _) => name,
        }
    }

    /// The operation's value; empty for `Unset`.
    pub fn value(&self) -> &str {
        match self {
            Self::Set(_, value) | Self::Append(_, value) | Self::Subtract(_, value) => value,
            Self::Unset(_) => "",
        }
    }

    fn to_wire(&self) -> AlterableConfig {
        let (operation, value) = match self {
            Self::Set(_, value) => (0, Some(value)),
            Self::Unset(_) => (1, None),
            Self::Append(_, value) => (2, Some(value)),
            Self::Subtract(_, value) => (3, Some(value)),
        };
        AlterableConfig::default()
            .with_name(str_bytes(self.name()))
            .with_config_operation(operation)
            .with_value(value.map(|value| str_bytes(value)))
    }
}

impl Connection {
    /// Returns a resource's settings as this broker sees them, without retries.
    pub async fn configs(&self, resource: &Resource, documentation: bool) -> Result<Vec<ConfigEntry>, ClientError> {
        let entry = resource.to_describe_resource(None);
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![entry])
            .with_include_documentation(documentation && self.version::<DescribeConfigsRequest>()? >= 3);
        let response = self.call(&request).await?;
        let result = only_entry(response.results, self.peer(), resource)?;
        check_error_code(result.error_code, &result.error_message, resource)?;
        let mut entries: Vec<ConfigEntry> = (result.configs.iter())
            .map(|config| ConfigEntry {
                name: config.name.to_string(),
                value: config.value.as_ref().map(|value| value.to_string()),
                source: ConfigSource(config.config_source),
                read_only: config.read_only,
                sensitive: config.is_sensitive,
                documentation: config.documentation.as_ref().map(|text| text.to_string()),
            })
            .collect();
        entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }
}

impl Cluster {
    /// Returns a resource's settings, sorted by name.
    pub async fn configs(&self, resource: &Resource, documentation: bool) -> Result<Vec<ConfigEntry>, ClientError> {
        let attempt = async || {
            self.connection_for(resource)
                .await?
                .configs(resource, documentation)
                .await
        };
        self.retry(Effect::None, attempt).await
    }

    /// Everything that is configured for one setting, under any of its names, in order of precedence.
    pub async fn config_synonyms(&self, resource: &Resource, name: &str) -> Result<Vec<ConfigEntry>, ClientError> {
        let entry = resource.to_describe_resource(Some(name));
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![entry])
            .with_include_synonyms(true);
        let attempt = async || self.connection_for(resource).await?.call(&request).await;
        let mut synonyms = Vec::new();
        for result in self.retry(Effect::None, attempt).await?.results {
            check_error_code(result.error_code, &result.error_message, resource)?;
            for config in result.configs.iter().filter(|config| config.name.as_str() == name) {
                synonyms.extend(config.synonyms.iter().map(|synonym| ConfigEntry {
                    name: synonym.name.to_string(),
                    value: synonym.value.as_ref().map(|value| value.to_string()),
                    source: ConfigSource(synonym.source),
                    read_only: config.read_only,
                    sensitive: config.is_sensitive,
                    documentation: None,
                }));
            }
        }
        Ok(synonyms)
    }

    /// Returns the value of one setting for each topic. Omits topics for which the broker returns no value.
    pub async fn setting_of_topics(
        &self,
        topics: &[&str],
        name: &str,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let mut values = BTreeMap::new();
        for chunk in topics.chunks(MAX_TOPICS_PER_REQUEST) {
            let resource = |topic: &&str| Resource::topic(topic).to_describe_resource(Some(name));
            let request = DescribeConfigsRequest::default().with_resources(chunk.iter().map(resource).collect());
            let response = self
                .retry(Effect::None, async || self.any().await?.call(&request).await)
                .await?;
            for result in response.results {
                let value = result.configs.into_iter().find(|config| config.name.as_str() == name);
                let value = value.and_then(|config| config.value).map(|value| value.to_string());
                values.extend(value.map(|value| (result.resource_name.to_string(), value)));
            }
        }
        Ok(values)
    }

    /// Applies the changes atomically, or only validates them.
    pub async fn alter_configs(
        &self,
        resource: &Resource,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let entry = AlterConfigsResource::default()
            .with_resource_type(resource.kind as i8)
            .with_resource_name(str_bytes(&resource.name))
            .with_configs(changes.iter().map(ConfigChange::to_wire).collect());
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![entry])
            .with_validate_only(validate_only);
        self.retry(Effect::Change, async || {
            let connection = self.connection_for(resource).await?;
            let response = connection.call(&request).await?;
            let result = only_entry(response.responses, connection.peer(), resource)?;
            check_error_code(result.error_code, &result.error_message, resource)
        })
        .await
    }

    /// Connects to the broker in question for broker resources, and to any broker otherwise.
    async fn connection_for(&self, resource: &Resource) -> Result<Arc<Connection>, ClientError> {
        let is_broker = matches!(resource.kind, ResourceKind::Broker | ResourceKind::BrokerLogger);
        match resource.name.parse().ok().filter(|_| is_broker) {
            Some(id) => {
                self.metadata(Some(&[]), false).await?;
                let nodes = self.nodes().await;
                if !nodes.iter().any(|node| node.id == id) {
                    let known: Vec<String> = nodes.iter().map(|node| node.id.to_string()).collect();
                    return Err(ClientError::UnknownBroker {
                        id,
                        known: known.join(", "),
                    });
                }
                self.broker(id).await
            }
            None => self.any().await,
        }
    }
}
