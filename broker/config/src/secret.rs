//! Identifies the config records whose values must be redacted.

use node::metadata::image::ResourceType;
use node::metadata::record::ConfigRecord;

use super::properties::{BrokerName, find_broker_name};

/// Whether a record sets a sensitive broker or link property, or an unknown broker property, which might be sensitive.
pub fn is_secret(config: &ConfigRecord) -> bool {
    if config.resource_type == ResourceType::Link.code() {
        return link::definition::is_secret(&config.name);
    }
    config.resource_type == ResourceType::Broker.code()
        && match find_broker_name(&config.name) {
            Some(BrokerName::Property(property) | BrokerName::OfListener(property)) => property.is_sensitive(),
            _ => true,
        }
}
