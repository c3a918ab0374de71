//! ShareGroupHeartbeat, version 1.

use std::sync::Arc;

use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use weir_coordinator::group::{CheckedShareHeartbeat, GroupError, Response, Shard};
use weir_network::connection::{Outcome, Request};

use super::check_feature;
use crate::api::Context;
use crate::api::group_members::{RequestSender, heartbeat_response_builder};
use crate::api::group_response::{encode, respond, without_client_id};

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ShareGroupHeartbeatRequest = or_close!(request.decode());
    let sender = RequestSender::of(&request);
    let authorizer = context.authorizer(&request);
    let topics = body.subscribed_topic_names.iter().flatten().map(|name| name.as_str());
    let allowed = check_feature(context)
        .and_then(|()| authorizer.check_group(&body.group_id))
        .and_then(|()| authorizer.check_topics(topics));
    let checked = match allowed
        .map_err(GroupError::from)
        .and_then(|()| CheckedShareHeartbeat::new(&body, sender.client()))
    {
        Ok(checked) => checked,
        Err(refusal) => return encode(&request.header, &ShareGroupHeartbeatResponse::from(refusal), true),
    };
    let handle = |shard: &mut Shard, token, now| shard.share_group_heartbeat(token, &checked, now);
    let coordinator = context.coordinators.find(&body.group_id);
    let answer = coordinator.and_then(|it| it.call_for_member(&body.group_id, body.member_epoch, handle));
    let response = heartbeat_response_builder(context, |answer| match answer {
        Response::ShareGroupHeartbeat(response) => (response.error_code, response),
        other => unreachable!("unexpected response to ShareGroupHeartbeat: {other:?}"),
    });
    respond(without_client_id(&request.header), answer, response)
}
