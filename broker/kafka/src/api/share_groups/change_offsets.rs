//! AlterShareGroupOffsets and DeleteShareGroupOffsets, both at version 0, and the part of DeleteGroups that is about share groups.
//!
//! A group runs one change to its share-partition states at a time, so a request waits for the one in progress.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, GroupId,
};
use tokio::time::{Instant, sleep};
use weir_coordinator::coordinator::Coordinator;
use weir_coordinator::group::{GroupError, Response};
use weir_network::connection::{Outcome, Request};

use super::check_feature;
use crate::api::Context;
use crate::api::group_response::{await_result, coordinator_of, encode, without_client_id};
use crate::api::guard::denial_message;
use crate::api::response_budget::check_count;

/// How long a request waits for a change in progress before it gets a retriable error.
const MAX_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(in crate::api) fn alter(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: AlterShareGroupOffsetsRequest = or_close!(request.decode());
    let count = body.topics.iter().map(|topic| topic.partitions.len().max(1)).sum();
    or_close!(check_count(&context.limits, count));
    let coordinator = check_feature(context).and_then(|()| coordinator_of(context, &request, &body.group_id));
    let header = without_client_id(&request.header);
    let authorizer = context.authorizer(&request);
    let denied = authorizer.take_denied(&mut body.topics, |it, topic| it.check_topic(&topic.topic_name));
    Outcome::later(async move {
        let coordinator = await_pending_state_change(coordinator, &body.group_id).await;
        let answer = coordinator.and_then(|coordinator| {
            coordinator.call_for(&body.group_id, |shard, token, now| {
                shard.alter_share_group_offsets(token, &body, now);
            })
        });
        let mut response: AlterShareGroupOffsetsResponse = match await_result(answer).await {
            Ok(Response::AlterShareGroupOffsets(response)) => response,
            Ok(other) => unreachable!("unexpected response to AlterShareGroupOffsets: {other:?}"),
            Err(error) => with_message(error).into(),
        };
        for (topic, error) in denied.into_iter().filter(|_| response.error_code == 0) {
            let partitions = topic.partitions.iter().map(|partition| {
                AlterShareGroupOffsetsResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(error.code())
                    .with_error_message(Some(denial_message(error)))
            });
            let denied = AlterShareGroupOffsetsResponseTopic::default().with_partitions(partitions.collect());
            response.responses.push(denied.with_topic_name(topic.topic_name));
        }
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let failed = response.error_code != 0 || partitions.any(|it| it.error_code != 0);
        encode(&header, &response, failed)
    })
}

pub(in crate::api) fn delete(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: DeleteShareGroupOffsetsRequest = or_close!(request.decode());
    or_close!(check_count(&context.limits, body.topics.len()));
    let coordinator = check_feature(context).and_then(|()| coordinator_of(context, &request, &body.group_id));
    let header = without_client_id(&request.header);
    let authorizer = context.authorizer(&request);
    let denied = authorizer.take_denied(&mut body.topics, |it, topic| it.check_topic(&topic.topic_name));
    Outcome::later(async move {
        let coordinator = await_pending_state_change(coordinator, &body.group_id).await;
        let answer = coordinator.and_then(|coordinator| {
            coordinator.call(|shard, token, now| shard.delete_share_group_offsets(token, &body, now))
        });
        let mut response: DeleteShareGroupOffsetsResponse = match await_result(answer).await {
            Ok(Response::DeleteShareGroupOffsets(response)) => response,
            Ok(other) => unreachable!("unexpected response to DeleteShareGroupOffsets: {other:?}"),
            Err(error) => with_message(error).into(),
        };
        for (topic, error) in denied.into_iter().filter(|_| response.error_code == 0) {
            let denied = DeleteShareGroupOffsetsResponseTopic::default()
                .with_error_code(error.code())
                .with_error_message(Some(denial_message(error)));
            response.responses.push(denied.with_topic_name(topic.topic_name));
        }
        let failed = response.error_code != 0 || response.responses.iter().any(|it| it.error_code != 0);
        encode(&header, &response, failed)
    })
}

/// Deletes a share group and its share-partition states.
pub(in crate::api) async fn delete_group(
    coordinator: Arc<Coordinator>,
    group_id: &GroupId,
) -> Result<Response, ResponseError> {
    let coordinator = await_pending_state_change(Ok(coordinator), group_id).await?;
    await_result(coordinator.call(|shard, token, now| shard.delete_share_group(token, group_id, now))).await
}

async fn await_pending_state_change(
    coordinator: Result<Arc<Coordinator>, ResponseError>,
    group_id: &str,
) -> Result<Arc<Coordinator>, ResponseError> {
    let (coordinator, deadline) = (coordinator?, Instant::now() + MAX_WAIT);
    while coordinator.read(|shard| shard.is_changing_states(group_id))? && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    Ok(coordinator)
}

/// Adds the error's default message, because the share offset APIs send a message with every error.
fn with_message(error: ResponseError) -> GroupError {
    GroupError::new(error, error.to_string())
}
