//! What the controller listener serves (KIP-919): admin requests about the metadata, and DescribeCluster for the controllers' endpoints.
//!
//! Deviation: a controller that is not the active one forwards a request, as a broker does, instead of answering NOT_CONTROLLER.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{ApiKey, BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::Roles;
use weir_config::BrokerConfig;
use weir_network::authorization::{CLUSTER, Operation, ResourceType};
use weir_network::connection::Request;
use weir_network::peers::PEER_LISTENER;
use weir_wire::ApiSpec;

use super::{Context, forward};
use crate::controller::describe::describe_cluster::{BROKER_ENDPOINT_TYPE, CONTROLLER_ENDPOINT_TYPE, error_response};

/// The APIs of Kafka's controller listener, without those that its nodes use among themselves.
const SERVED_APIS: [ApiKey; 28] = [
    ApiKey::SaslHandshake,
    ApiKey::ApiVersions,
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::DescribeAcls,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::DescribeConfigs,
    ApiKey::AlterConfigs,
    ApiKey::SaslAuthenticate,
    ApiKey::CreatePartitions,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
    ApiKey::ElectLeaders,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::AlterPartitionReassignments,
    ApiKey::ListPartitionReassignments,
    ApiKey::AlterClientQuotas,
    ApiKey::DescribeUserScramCredentials,
    ApiKey::AlterUserScramCredentials,
    ApiKey::DescribeQuorum,
    ApiKey::UpdateFeatures,
    ApiKey::DescribeCluster,
    ApiKey::UnregisterBroker,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
];

/// The name by which requests from the controller listener are recognized. `None` if the node cannot have one.
pub(super) fn name(config: &BrokerConfig) -> Option<String> {
    let name = config.controller_listener_name();
    let is_client_listener = config.listeners.clients.iter().any(|it| it.name == name);
    (config.cluster.is_some() && !is_client_listener).then_some(name)
}

/// Whether a request has arrived on this node's controller listener.
pub(super) fn is_origin_of(context: &Context, request: &Request) -> bool {
    context.controller_listener.as_deref() == Some(&*request.connection.listener) && !forward::is_forwarded(request)
}

pub(super) fn serves_api(api: &ApiSpec) -> bool {
    SERVED_APIS.iter().any(|key| api.is(*key))
}

/// Lists the running nodes that have the controller role. As in Kafka, that requires Alter on the cluster.
pub(super) fn describe_cluster(
    context: &Context,
    request: &Request,
    body: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    let access = &context.access;
    if !access.allows(&request.connection, Operation::Alter, ResourceType::Cluster, CLUSTER) {
        return error_response(
            ResponseError::ClusterAuthorizationFailed,
            "Cluster authorization failed.".to_owned(),
        );
    }
    match body.endpoint_type {
        CONTROLLER_ENDPOINT_TYPE => {}
        BROKER_ENDPOINT_TYPE => {
            let message = "This is an endpoint of type CONTROLLER. Use a broker's client listener to list the brokers.";
            return error_response(ResponseError::MismatchedEndpointType, message.to_owned());
        }
        _ => {
            return error_response(
                ResponseError::UnsupportedEndpointType,
                "Unsupported endpoint type.".to_owned(),
            );
        }
    }
    let (node, own) = (&context.node, context.node.meta().node_id);
    let image = node.image();
    let running = image.brokers().filter(|it| it.id == own || node.is_known_alive(it.id));
    let controllers = running.filter(|it| image.roles(it.id) != Roles::Broker);
    let controllers = controllers.filter_map(|controller| {
        let endpoint = controller.endpoint(PEER_LISTENER)?;
        let described = DescribeClusterBroker::default()
            .with_broker_id(BrokerId(controller.id))
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(i32::from(endpoint.port))
            .with_rack(controller.rack.clone().map(StrBytes::from_string));
        Some(described)
    });
    let controllers: Vec<_> = controllers.collect();
    // If the active controller is unknown or not listed, name this node, which waits for an election and forwards
    // requests.
    let leader = node.metadata_partition().known_leader().map(|(leader, _)| leader);
    let leader = leader.filter(|leader| controllers.iter().any(|it| it.broker_id.0 == *leader));
    DescribeClusterResponse::default()
        .with_endpoint_type(CONTROLLER_ENDPOINT_TYPE)
        .with_cluster_id(StrBytes::from_string(image.cluster_id().to_owned()))
        .with_controller_id(BrokerId(leader.unwrap_or(own)))
        .with_brokers(controllers)
}
