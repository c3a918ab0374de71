//! ListGroups, versions 0 to 5: the groups of this node's coordinators, filtered by state and type. If any of them is
//! loading, the whole request fails with COORDINATOR_LOAD_IN_PROGRESS.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_response::encode;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ListGroupsRequest = or_close!(request.decode());
    let mut response = ListGroupsResponse::default();
    for coordinator in context.coordinators.groups.all() {
        match coordinator.read(|shard| shard.list_groups(&body.states_filter, &body.types_filter)) {
            Ok(groups) => response.groups.extend(groups),
            Err(ResponseError::NotCoordinator) => {}
            Err(error) => {
                response = ListGroupsResponse::default().with_error_code(error.code());
                break;
            }
        }
    }
    let authorizer = context.authorizer(&request).unaudited();
    response
        .groups
        .retain(|group| authorizer.check_group(&group.group_id).is_ok());
    encode(&request.header, &response, response.error_code != 0)
}
