//! StreamsGroupHeartbeat, versions 0 and 1. Missing internal topics are created in the background.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use weir_coordinator::coordinator::Answer;
use weir_coordinator::group::{CheckedStreamsHeartbeat, Now, Response, Shard};
use weir_network::connection::{Outcome, Request};

use super::check_protocol_enabled;
use super::internal_topics::CreationRequest;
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
            let internal = it.repartition_source_topics.iter().chain(&it.state_changelog_topics);
            let named = it.source_topics.iter().chain(&it.repartition_sink_topics);
            named.chain(internal.map(|topic| &topic.name)).map(|name| name.as_str())
        }))?;
        Ok(checked)
    };
    let mut wants_description = false;
    let answer = match check_protocol_enabled(context).and_then(check) {
        Ok(checked) => call_coordinator(context, &request, &body, &checked, &mut wants_description),
        Err(refusal) => return encode(&request.header, &StreamsGroupHeartbeatResponse::from(refusal), true),
    };
    let response = heartbeat_response_builder(context, |answer| match answer {
        Response::StreamsGroupHeartbeat(response) => (response.error_code, response),
        other => unreachable!("unexpected response to StreamsGroupHeartbeat: {other:?}"),
    });
    let streams = &context.config.load().groups.streams;
    let recovery_lag = streams.acceptable_recovery_lag(&body.group_id, &context.node.image());
    let stays = body.member_epoch >= 0;
    respond_detached(&request.header, answer, move |answer| {
        let (mut response, failed) = response(answer);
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
        let (context, group_id) = (Arc::clone(context), body.group_id.as_str().to_owned());
        tokio::spawn(async move {
            let error = creation.send(context).await.err();
            coordinator.missing_topics_tried(&group_id, error.as_deref());
            drop(permit);
        });
    }
    answer
}
