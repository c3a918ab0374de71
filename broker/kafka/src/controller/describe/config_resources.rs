//! ListConfigResources (api key 74), versions 0 and 1 (KIP-1142).

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};

use super::to_str_bytes;
use node::metadata::image::{Image, ResourceType};

/// Kafka's resource type for broker loggers, which are not stored in the metadata.
pub const BROKER_LOGGER: i8 = 8;

/// Links are listed only on request, because Kafka's tools do not know the type.
const LINK_RESOURCE_TYPE: i8 = ResourceType::Link as i8;

/// All resource types, in response order.
const RESOURCE_TYPES: [i8; 6] = [
    ResourceType::Group as i8,
    ResourceType::ClientMetrics as i8,
    BROKER_LOGGER,
    ResourceType::Broker as i8,
    ResourceType::Topic as i8,
    LINK_RESOURCE_TYPE,
];

/// Lists all topics and brokers, and the groups and client metrics subscriptions that have configuration. Version 0
/// lists only the subscriptions.
pub fn list_config_resources(
    image: &Image,
    request: &ListConfigResourcesRequest,
    version: i16,
) -> ListConfigResourcesResponse {
    let requested: BTreeSet<i8> = match version {
        0 => BTreeSet::from([ResourceType::ClientMetrics.code()]),
        _ if request.resource_types.is_empty() => RESOURCE_TYPES
            .into_iter()
            .filter(|kind| *kind != LINK_RESOURCE_TYPE)
            .collect(),
        _ => request.resource_types.iter().copied().collect(),
    };
    if !requested.iter().all(|kind| RESOURCE_TYPES.contains(kind)) {
        return ListConfigResourcesResponse::default().with_error_code(ResponseError::UnsupportedVersion.code());
    }
    let mut resources = Vec::new();
    for kind in RESOURCE_TYPES.into_iter().filter(|kind| requested.contains(kind)) {
        let named = |name: &str| {
            ConfigResource::default()
                .with_resource_name(to_str_bytes(name))
                .with_resource_type(kind)
        };
        match ResourceType::from_code(kind) {
            Some(ResourceType::Topic) => resources.extend(image.topics().map(|topic| named(&topic.name))),
            Some(ResourceType::Broker) | None => {
                resources.extend(image.replica_hosts().map(|broker| named(&broker.id.to_string())));
            }
            Some(kind) => resources.extend(image.resources(kind).map(|(name, _)| named(name))),
        }
    }
    ListConfigResourcesResponse::default().with_config_resources(resources)
}
