//! StreamsGroupTopologyDescriptionUpdate, version 0 (KIP-1331). As in Kafka, it returns UNSUPPORTED_VERSION unless
//! `group.streams.topology.description.plugin.class` is set.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use weir_coordinator::group::GroupError;
use weir_network::connection::{Outcome, Request};

use super::check_protocol_enabled;
use crate::api::Context;
use crate::api::group_response::encode;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: StreamsGroupTopologyDescriptionUpdateRequest = or_close!(request.decode());
    let response = store(context, &request, body).map_or_else(Into::into, |()| {
        StreamsGroupTopologyDescriptionUpdateResponse::default()
    });
    encode(&request.header, &response, response.error_code != 0)
}

fn store(
    context: &Context,
    request: &Request,
    body: StreamsGroupTopologyDescriptionUpdateRequest,
) -> Result<(), GroupError> {
    check_protocol_enabled(context)?;
    context.authorizer(request).check_group(&body.group_id)?;
    if !context.config.load().groups.streams.keeps_topology_descriptions {
        let why = "Topology descriptions are disabled: group.streams.topology.description.plugin.class is not set.";
        return Err(GroupError::new(ResponseError::UnsupportedVersion, why));
    } else if body.group_id.trim().is_empty() || body.member_id.trim().is_empty() {
        return Err(GroupError::new(
            ResponseError::InvalidRequest,
            "The group id or the member id is empty.",
        ));
    }
    context
        .coordinators
        .find(&body.group_id)?
        .store_topology_description(body)
}
