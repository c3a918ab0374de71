//! ShareGroupHeartbeat, version 1.

use std::sync::Arc;

use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::check_feature;
use crate::api::Context;
use crate::api::group_answer::{detached, encode, respond};
use crate::connection::{Outcome, Request};
use crate::error_codes::limit_of_group;
use crate::group::{CheckedShareHeartbeat, Client, Refusal, Response, Shard};

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ShareGroupHeartbeatRequest = match request.decode() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    let host = format!("/{}", request.connection.peer.ip());
    let client = Client {
        id: request.header.client_id.as_deref().unwrap_or_default(),
        host: &host,
        api_version: request.header.api_version,
    };
    let is_on = check_feature(context).map_err(Refusal::from);
    let checked = match is_on.and_then(|()| CheckedShareHeartbeat::new(&body, client)) {
        Ok(checked) => checked,
        Err(refusal) => return encode(&request.header, &ShareGroupHeartbeatResponse::from(refusal), true),
    };
    let handle = |shard: &mut Shard, token, now| shard.share_group_heartbeat(token, &checked, now);
    let coordinator = context.coordinators.find(&body.group_id);
    let answer = coordinator.and_then(|coordinator| match body.member_epoch {
        0 => coordinator.call_for(&body.group_id, handle),
        _ => coordinator.call(handle),
    });
    let limits = context.limits.clone();
    respond(detached(&request.header), answer, move |answer| {
        let response = match answer {
            Ok(Response::ShareGroupHeartbeat(response)) => response,
            Ok(other) => unreachable!("a ShareGroupHeartbeat is not answered by {other:?}"),
            Err(error) => Refusal::from(error).into(),
        };
        limit_of_group(response.error_code).inspect(|limit| limits.reached(*limit));
        let failed = response.error_code != 0;
        (response, failed)
    })
}
