//! ConsumerGroupHeartbeat, versions 0 and 1. UNSUPPORTED_VERSION while the consumer protocol is switched off.
//!
//! Where the group's regular expressions have to be matched against the topics, that is done afterwards, on a thread that may block.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use node::metadata::features::GROUP_VERSION;
use tokio::sync::OwnedSemaphorePermit;

use super::Context;
use super::group_answer::{detached, encode, respond};
use crate::connection::{Outcome, Request};
use crate::coordinator::{Answer, Coordinator};
use crate::error_codes::limit_of_group;
use crate::group::{CheckedHeartbeat, Client, Lookup, Now, Refusal, Response, Shard};

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ConsumerGroupHeartbeatRequest = match request.decode() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    let host = format!("/{}", request.connection.peer.ip());
    let client = Client {
        id: request.header.client_id.as_deref().unwrap_or_default(),
        host: &host,
        api_version: request.header.api_version,
    };
    let checked = check_protocol(context)
        .and_then(|()| CheckedHeartbeat::new(&body, client, &context.config.load().groups.consumer));
    let answer = match checked {
        Ok(checked) => ask(context, &body, &checked),
        Err(refusal) => return encode(&request.header, &ConsumerGroupHeartbeatResponse::from(refusal), true),
    };
    let limits = context.limits.clone();
    respond(detached(&request.header), answer, move |answer| {
        let response = match answer {
            Ok(Response::ConsumerGroupHeartbeat(response)) => response,
            Ok(other) => unreachable!("a ConsumerGroupHeartbeat is not answered by {other:?}"),
            Err(error) => Refusal::from(error).into(),
        };
        limit_of_group(response.error_code).inspect(|limit| limits.reached(*limit));
        let failed = response.error_code != 0;
        (response, failed)
    })
}

/// Whether the consumer protocol is spoken.
pub(super) fn check_protocol(context: &Context) -> Result<(), Refusal> {
    let why = if !context.config.load().groups.consumer.is_enabled {
        "The consumer protocol is off: group.coordinator.rebalance.protocols does not name it."
    } else if context.node.image().feature_level(GROUP_VERSION) < 1 {
        "The consumer protocol is off: the feature group.version is 0."
    } else {
        return Ok(());
    };
    Err(Refusal::new(ResponseError::UnsupportedVersion, why))
}

fn ask(
    context: &Arc<Context>,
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
    let answer = match body.member_epoch {
        0 => coordinator.call_for(&body.group_id, handle),
        _ => coordinator.call(handle),
    };
    if let Some(lookup) = lookup {
        tokio::spawn(look_up(Arc::clone(context), coordinator, lookup));
    }
    answer
}

async fn look_up(
    context: Arc<Context>,
    coordinator: Arc<Coordinator>,
    (lookup, _place): (Lookup, OwnedSemaphorePermit),
) {
    let _turn = context.lookup_turns.acquire().await;
    // It fails only when the broker stops.
    let _ = tokio::task::spawn_blocking(move || coordinator.look_up(lookup)).await;
}
