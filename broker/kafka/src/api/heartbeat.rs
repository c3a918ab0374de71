//! Heartbeat, versions 0 to 4. As in Kafka, a heartbeat succeeds while the coordinator is loading, because sessions
//! restart after the load.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};
use weir_coordinator::group::Response;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_response::{coordinator_of, respond, without_client_id};

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: HeartbeatRequest = or_close!(request.decode());
    let answer = coordinator_of(context, &request, &body.group_id)
        .and_then(|coordinator| coordinator.call(|shard, token, now| shard.heartbeat(token, &body, now)));
    respond(without_client_id(&request.header), answer, |answer| {
        let response = match answer {
            Ok(Response::Heartbeat(response)) => response,
            Ok(other) => unreachable!("unexpected response to Heartbeat: {other:?}"),
            Err(ResponseError::CoordinatorLoadInProgress) => HeartbeatResponse::default(),
            Err(error) => HeartbeatResponse::default().with_error_code(error.code()),
        };
        let failed = response.error_code != 0;
        (response, failed)
    })
}
