//! `ConfigRecord` (api key 4, version 0).

use super::wire::impl_v0_body;

/// One configuration value of one resource was set, or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigRecord {
    /// Kind of resource, as `ConfigResource.Type` numbers it: topic 2, broker 4, client metrics 16, group 32.
    pub resource_type: i8,
    /// Name of the resource; the empty broker name stands for all brokers.
    pub resource_name: String,
    /// Name of the property.
    pub name: String,
    /// `None` removes the property.
    pub value: Option<String>,
}

impl_v0_body! {
    ConfigRecord, api_key = 4:
    resource_type, resource_name, name, value
}
