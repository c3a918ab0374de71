//! ListConfigResources, versions 0 and 1 (KIP-1142; version 0 is KIP-714's ListClientMetricsResources).

use std::sync::Arc;

use kafka_protocol::messages::ListConfigResourcesRequest;
use weir_network::connection::{Outcome, Request};

use super::{Context, reply};
use crate::controller::describe::list_config_resources;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ListConfigResourcesRequest = or_close!(request.decode());
    let response = list_config_resources(&context.node.image(), &body, request.header.api_version);
    reply(&request, &response, response.error_code != 0)
}
