//! DescribeCluster (api key 60), versions 0 to 2.
//!
//! This is the response on client listeners. Only the controller listener lists the controllers' endpoints (KIP-919).

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;
use security::acl::ResourceType;

use super::{View, all_operations, to_str_bytes};

/// The endpoint types.
pub(crate) const BROKER_ENDPOINT_TYPE: i8 = 1;
pub(crate) const CONTROLLER_ENDPOINT_TYPE: i8 = 2;

/// Builds the DescribeCluster response. Version 0 has no endpoint type and lists the brokers.
pub fn describe_cluster(view: &View<'_>, request: &DescribeClusterRequest) -> DescribeClusterResponse {
    match request.endpoint_type {
        BROKER_ENDPOINT_TYPE => {}
        CONTROLLER_ENDPOINT_TYPE => {
            let message =
                "This is an endpoint of type BROKER. Use a controller listener to list the controllers.".to_owned();
            return error_response(ResponseError::MismatchedEndpointType, message);
        }
        other => {
            let message = format!("Unsupported endpoint type {other}.");
            return error_response(ResponseError::UnsupportedEndpointType, message);
        }
    }
    let brokers = view.brokers(request.include_fenced_brokers).map(|(broker, endpoint)| {
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(broker.id))
            .with_host(to_str_bytes(&endpoint.host))
            .with_port(i32::from(endpoint.port))
            .with_rack(broker.rack.as_deref().map(to_str_bytes))
            .with_is_fenced(broker.fenced)
    });
    let operations = all_operations(ResourceType::Cluster, request.include_cluster_authorized_operations);
    DescribeClusterResponse::default()
        .with_endpoint_type(BROKER_ENDPOINT_TYPE)
        .with_cluster_id(to_str_bytes(view.image.cluster_id()))
        .with_controller_id(view.controller())
        .with_brokers(brokers.collect())
        .with_cluster_authorized_operations(operations)
}

pub(crate) fn error_response(error: ResponseError, message: String) -> DescribeClusterResponse {
    DescribeClusterResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(StrBytes::from_string(message)))
}
