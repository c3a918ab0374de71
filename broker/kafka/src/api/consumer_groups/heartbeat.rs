//! ConsumerGroupHeartbeat, versions 0 and 1.
//!
//! Where the group's regular expressions have to be matched against the topics, that is done afterwards, on a thread that may block.
//! They match the topics that the member may describe whose heartbeat has begun that, as in Kafka.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use tokio::sync::OwnedSemaphorePermit;
use weir_coordinator::coordinator::{Answer, Coordinator};
use weir_coordinator::group::{CheckedHeartbeat, Lookup, Now, Response, Shard};
use weir_network::connection::{ConnectionInfo, Outcome, Request};
use weir_wire::ApiSpec;

use super::check_protocol;
use crate::api::Context;
use crate::api::group_members::{Sender, heartbeat_response};
use crate::api::group_response::{detached, encode, respond};

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ConsumerGroupHeartbeatRequest = or_close!(request.decode());
    let sender = Sender::of(&request);
    let check = |()| {
        let authorizer = context.authorizer(&request);
        authorizer.group(&body.group_id)?;
        authorizer.topics(body.subscribed_topic_names.iter().flatten().map(|name| name.as_str()))?;
        CheckedHeartbeat::new(&body, sender.client(), &context.config.load().groups.consumer)
    };
    let answer = match check_protocol(context).and_then(check) {
        Ok(checked) => ask(context, &request, &body, &checked),
        Err(refusal) => return encode(&request.header, &ConsumerGroupHeartbeatResponse::from(refusal), true),
    };
    let response = heartbeat_response(context, |answer| match answer {
        Response::ConsumerGroupHeartbeat(response) => (response.error_code, response),
        other => unreachable!("a ConsumerGroupHeartbeat is not answered by {other:?}"),
    });
    respond(detached(&request.header), answer, response)
}

fn ask(
    context: &Arc<Context>,
    request: &Request,
    body: &ConsumerGroupHeartbeatRequest,
    checked: &CheckedHeartbeat<'_>,
) -> Result<Answer, ResponseError> {
    let coordinator = context.coordinators.find(&body.group_id)?;
    let mut lookup = None;
    let handle = |shard: &mut Shard, token, now: Now| {
        shard.consumer_group_heartbeat(token, checked, now);
        // Where too many wait, a later heartbeat begins it.
        if let Ok(place) = Arc::clone(&context.lookup_places).try_acquire_owned() {
            lookup = shard.take_lookup(&body.group_id, now).map(|lookup| (lookup, place));
        }
    };
    let answer = coordinator.call_for_member(&body.group_id, body.member_epoch, handle);
    if let Some(lookup) = lookup {
        tokio::spawn(look_up(
            Arc::clone(context),
            (Arc::clone(&request.connection), request.header.api),
            coordinator,
            lookup,
        ));
    }
    answer
}

async fn look_up(
    context: Arc<Context>,
    (connection, api): (Arc<ConnectionInfo>, &'static ApiSpec),
    coordinator: Arc<Coordinator>,
    (lookup, _place): (Lookup, OwnedSemaphorePermit),
) {
    let _turn = context.lookup_turns.acquire().await;
    let asking = Arc::clone(&context);
    let is_seen = move |topic: &str| asking.authorizer_on(&connection, api).quiet().topic(topic).is_ok();
    // It fails only when the broker stops.
    let _ = tokio::task::spawn_blocking(move || coordinator.look_up_among(lookup, is_seen)).await;
}
