//! ConsumerGroupHeartbeat, versions 0 and 1.
//!
//! Subscription regexes are resolved after the heartbeat, on the blocking pool. As in Kafka, they match only topics
//! that the sender of the triggering heartbeat may describe.
//!
//! A response that revokes partitions because the member has just changed its subscription is held for [`REVOCATION_RESPONSE_DELAY`].

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use tokio::sync::OwnedSemaphorePermit;
use weir_coordinator::coordinator::{Answer, Coordinator};
use weir_coordinator::group::{CheckedHeartbeat, Lookup, Now, Response, Shard};
use weir_network::connection::{ConnectionInfo, Outcome, Request};
use weir_wire::ApiSpec;

use super::check_protocol_enabled;
use crate::api::Context;
use crate::api::group_members::{RequestSender, heartbeat_response_builder};
use crate::api::group_response::{await_result, encode, respond, without_client_id};

/// How long to delay a response that revokes partitions after a subscription change. librdkafka 2.12 permanently stops
/// sending heartbeats if the application unsubscribes between the arrival of a revocation and the next poll. An
/// application that calls subscribe and then unsubscribe hits that window if the response to subscribe arrives between
/// the calls. A response that arrives after both calls is discarded, as Kafka's slower responses usually are.
const REVOCATION_RESPONSE_DELAY: Duration = Duration::from_millis(50);

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ConsumerGroupHeartbeatRequest = or_close!(request.decode());
    let sender = RequestSender::of(&request);
    let check = |()| {
        let authorizer = context.authorizer(&request);
        authorizer.check_group(&body.group_id)?;
        authorizer.check_topics(body.subscribed_topic_names.iter().flatten().map(|name| name.as_str()))?;
        CheckedHeartbeat::new(&body, sender.client(), &context.config.load().groups.consumer)
    };
    let answer = match check_protocol_enabled(context).and_then(check) {
        Ok(checked) => call_coordinator(context, &request, &body, &checked),
        Err(refusal) => return encode(&request.header, &ConsumerGroupHeartbeatResponse::from(refusal), true),
    };
    let response = heartbeat_response_builder(context, |answer| match answer {
        Response::ConsumerGroupHeartbeat(response) => (response.error_code, response),
        other => unreachable!("unexpected response to ConsumerGroupHeartbeat: {other:?}"),
    });
    let (header, epoch) = (without_client_id(&request.header), body.member_epoch);
    if !changes_subscription(&body) {
        return respond(header, answer, response);
    }
    Outcome::later(async move {
        let (response, failed) = response(await_result(answer).await);
        // An assignment with an unchanged epoch indicates a revocation: a member stays in its epoch until it has
        // revoked.
        if response.assignment.is_some() && response.member_epoch == epoch {
            tokio::time::sleep(REVOCATION_RESPONSE_DELAY).await;
        }
        encode(&header, &response, failed)
    })
}

/// Whether the heartbeat changes an existing member's subscription. A member repeats an unchanged subscription only
/// when it joins or recovers from an error, and then it also sends its rebalance timeout.
fn changes_subscription(request: &ConsumerGroupHeartbeatRequest) -> bool {
    let has_subscription = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    has_subscription && request.member_epoch > 0 && request.rebalance_timeout_ms == -1
}

fn call_coordinator(
    context: &Arc<Context>,
    request: &Request,
    body: &ConsumerGroupHeartbeatRequest,
    checked: &CheckedHeartbeat<'_>,
) -> Result<Answer, ResponseError> {
    let coordinator = context.coordinators.find(&body.group_id)?;
    let mut lookup = None;
    let handle = |shard: &mut Shard, token, now: Now| {
        shard.consumer_group_heartbeat(token, checked, now);
        // If the queue is full, a later heartbeat starts the lookup.
        if let Ok(permit) = Arc::clone(&context.regex_queue).try_acquire_owned() {
            lookup = shard.take_lookup(&body.group_id, now).map(|lookup| (lookup, permit));
        }
    };
    let answer = coordinator.call_for_member(&body.group_id, body.member_epoch, handle);
    if let Some(lookup) = lookup {
        tokio::spawn(resolve_regexes(
            Arc::clone(context),
            (Arc::clone(&request.connection), request.header.api),
            coordinator,
            lookup,
        ));
    }
    answer
}

async fn resolve_regexes(
    context: Arc<Context>,
    (connection, api): (Arc<ConnectionInfo>, &'static ApiSpec),
    coordinator: Arc<Coordinator>,
    (lookup, _queue_slot): (Lookup, OwnedSemaphorePermit),
) {
    let _permit = context.regex_permits.acquire().await;
    let shared = Arc::clone(&context);
    let is_visible = move |topic: &str| shared.authorizer_for(&connection, api).allows_topic(topic);
    // The task fails only during shutdown.
    let _ = tokio::task::spawn_blocking(move || coordinator.look_up(lookup, is_visible)).await;
}

#[cfg(test)]
mod tests;
