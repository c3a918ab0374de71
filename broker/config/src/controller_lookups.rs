//! The property lookups that the controller needs to handle admin requests.

use kafka_protocol::messages::create_topics_response::CreatableTopicConfigs;
use node::metadata::decide::ConfigRules;
use node::metadata::image::{Overrides, ResourceType};

/// Knows the properties of each kind of resource. Implemented by the broker's property table.
pub trait ConfigSchema: ConfigRules {
    /// Whether the property is a list, so that values can be appended and subtracted.
    fn is_list(&self, kind: ResourceType, property: &str) -> bool;

    /// The property's value if the resource has no override. An APPEND operation starts from this value.
    fn default_value(&self, kind: ResourceType, property: &str) -> Option<String>;

    /// All properties of a topic with these overrides, sorted by name, for the CreateTopics response (version 5 and
    /// later).
    fn effective_topic_configs(&self, overrides: &Overrides) -> Vec<CreatableTopicConfigs>;
}
