//! JoinGroup, versions 0 to 9.
//!
//! The response waits for the group's next generation. If the connection closes first, the response is dropped, but the
//! member's session continues.

use std::sync::Arc;

use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use weir_coordinator::error_codes::limit_of_group;
use weir_coordinator::group::Response;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_members::RequestSender;
use super::group_response::{coordinator_of, respond_detached};

/// The first version in which the protocol name is nullable.
const NULLABLE_PROTOCOL_VERSION: i16 = 7;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: JoinGroupRequest = or_close!(request.decode());
    let (sender, version) = (RequestSender::of(&request), request.header.api_version);
    let answer = coordinator_of(context, &request, &body.group_id).and_then(|coordinator| {
        coordinator.call_for(&body.group_id, |shard, token, now| {
            shard.join_group(token, sender.client(), &body, now)
        })
    });
    let limits = context.limits.clone();
    respond_detached(&request.header, answer, move |answer| {
        let mut response = match answer {
            Ok(Response::JoinGroup(response)) => response,
            Ok(other) => unreachable!("unexpected response to JoinGroup: {other:?}"),
            Err(error) => JoinGroupResponse::default().with_error_code(error.code()),
        };
        if version < NULLABLE_PROTOCOL_VERSION {
            response.protocol_name.get_or_insert_default();
        } else {
            // Kafka's `JoinGroupResponse` turns an empty name into null.
            response.protocol_name = response.protocol_name.filter(|name| !name.is_empty());
        }
        limit_of_group(response.error_code).inspect(|limit| limits.reached(*limit));
        let failed = response.error_code != 0;
        (response, failed)
    })
}
