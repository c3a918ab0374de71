//! StreamsGroupHeartbeat, versions 0 and 1. Missing internal topics are created in the background.

use std::sync::Arc;

use client::streams::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, StreamsGroupHeartbeatResponseV1};
use kafka_protocol::ResponseError;
use weir_coordinator::coordinator::Answer;
use weir_coordinator::group::{CheckedStreamsHeartbeat, Now, Response, Shard};
use weir_network::connection::{Outcome, Request};

use super::internal_topics::CreationRequest;
use super::{check_protocol_enabled, topics_of};
use crate::api::Context;
use crate::api::group_members::{RequestSender, heartbeat_response_builder};
use crate::api::group_response::{encode, respond_detached};

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: StreamsGroupHeartbeatRequest = or_close!(request.decode());
    let sender = RequestSender::of(&request);
    let check = |()| {
        let authorizer = context.authorizer(&request);
        authorizer.check_group(&body.group_id)?;
        let checked = CheckedStreamsHeartbeat::new(&body, sender.client())?;
        authorizer.check_topics(body.topology.iter().flat_map(|it| &it.subtopologies).flat_map(|it| {
            topics_of(
                [&it.source_topics, &it.repartition_sink_topics],
                [&it.repartition_source_topics, &it.state_changelog_topics],
            )
        }))?;
        Ok(checked)
    };
    let is_v0 = request.header.api_version == 0;
    let mut wants_description = false;
    let answer = match check_protocol_enabled(context).and_then(check) {
        Ok(checked) => call_coordinator(context, &request, &body, &checked, &mut wants_description),
        Err(refusal) => {
            let response = StreamsGroupHeartbeatResponse::from(refusal);
            return match is_v0 {
                true => encode(&request.header, &response, true),
                false => encode(&request.header, &StreamsGroupHeartbeatResponseV1::from(response), true),
            };
        }
    };
    let response = heartbeat_response_builder(context, |answer| match answer {
        Response::StreamsGroupHeartbeat(response) => (response.error_code, response),
        other => unreachable!("unexpected response to StreamsGroupHeartbeat: {other:?}"),
    });
    if is_v0 {
        return respond_detached(&request.header, answer, response);
    }
    let streams = &context.config.load().groups.streams;
    let recovery_lag = streams.acceptable_recovery_lag(&body.group_id, &context.node.image());
    let stays = body.member_epoch >= 0;
    respond_detached(&request.header, answer, move |answer| {
        let (response, failed) = response(answer);
        let mut response = StreamsGroupHeartbeatResponseV1::from(response);
        if stays && !failed {
            response.acceptable_recovery_lag = recovery_lag;
            response.topology_description_required = wants_description;
        }
        (response, failed)
    })
}

fn call_coordinator(
    context: &Arc<Context>,
    request: &Request,
    body: &StreamsGroupHeartbeatRequest,
    checked: &CheckedStreamsHeartbeat<'_>,
    wants_description: &mut bool,
) -> Result<Answer, ResponseError> {
    let coordinator = context.coordinators.find(&body.group_id)?;
    let mut missing = None;
    let handle = |shard: &mut Shard, token, now: Now| {
        shard.streams_group_heartbeat(token, checked, now);
        *wants_description = shard.needs_topology_description(checked, now);
        // If too many creations are running, a later heartbeat starts this one.
        if let Ok(permit) = Arc::clone(&context.creation_permits).try_acquire_owned() {
            let topics = shard.take_missing_topics(&body.group_id, now);
            missing = (!topics.is_empty()).then_some((topics, permit));
        }
    };
    let answer = coordinator.call_for_member(&body.group_id, body.member_epoch, handle);
    if let Some((topics, permit)) = missing {
        let creation = CreationRequest::new(request, topics);
        let (context, group_id) = (Arc::clone(context), Arc::clone(&body.group_id));
        tokio::spawn(async move {
            let error = creation.send(context).await.err();
            coordinator.missing_topics_tried(&group_id, error.as_deref());
            drop(permit);
        });
    }
    answer
}
