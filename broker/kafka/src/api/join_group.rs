//! JoinGroup, versions 0 to 9.
//!
//! The answer waits for the group's next generation. An answer that nobody waits for any more, because the connection is
//! gone, is dropped; the member's session runs all the same.

use std::sync::Arc;

use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use weir_coordinator::error_codes::limit_of_group;
use weir_coordinator::group::Response;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_members::Sender;
use super::group_response::{check_group_id, respond_detached};

/// The version from which on the chosen protocol's name may be null.
const NULLABLE_PROTOCOL_VERSION: i16 = 7;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: JoinGroupRequest = or_close!(request.decode());
    let (sender, version) = (Sender::of(&request), request.header.api_version);
    let answer = context
        .authorizer(&request)
        .group(&body.group_id)
        .and_then(|()| check_group_id(&body.group_id))
        .and_then(|()| context.coordinators.find(&body.group_id))
        .and_then(|coordinator| {
            coordinator.call_for(&body.group_id, |shard, token, now| {
                shard.join_group(token, sender.client(), &body, now)
            })
        });
    let limits = context.limits.clone();
    respond_detached(&request.header, answer, move |answer| {
        let mut response = match answer {
            Ok(Response::JoinGroup(response)) => response,
            Ok(other) => unreachable!("a JoinGroup is not answered by {other:?}"),
            Err(error) => JoinGroupResponse::default().with_error_code(error.code()),
        };
        if version < NULLABLE_PROTOCOL_VERSION {
            response.protocol_name.get_or_insert_default();
        } else {
            // Kafka's `JoinGroupResponse`: an empty name is none.
            response.protocol_name = response.protocol_name.filter(|name| !name.is_empty());
        }
        limit_of_group(response.error_code).inspect(|limit| limits.reached(*limit));
        let failed = response.error_code != 0;
        (response, failed)
    })
}
