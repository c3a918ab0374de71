//! LeaveGroup, versions 0 to 5. If the group becomes empty, the response waits until that state is stored.

use std::sync::Arc;

use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};
use weir_coordinator::group::Response;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_response::{coordinator_of, respond, without_client_id};

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: LeaveGroupRequest = or_close!(request.decode());
    let version = request.header.api_version;
    let answer = coordinator_of(context, &request, &body.group_id)
        .and_then(|coordinator| coordinator.call(|shard, token, now| shard.leave_group(token, version, &body, now)));
    respond(without_client_id(&request.header), answer, |answer| {
        let response = match answer {
            Ok(Response::LeaveGroup(response)) => response,
            Ok(other) => unreachable!("unexpected response to LeaveGroup: {other:?}"),
            Err(error) => LeaveGroupResponse::default().with_error_code(error.code()),
        };
        let failed = response.error_code != 0 || response.members.iter().any(|member| member.error_code != 0);
        (response, failed)
    })
}
