//! AlterShareGroupOffsets and DeleteShareGroupOffsets, both at version 0, and the part of DeleteGroups that is about share groups.
//!
//! A group changes its states one order at a time: a request waits a while for the one that is under way.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, GroupId,
};
use tokio::time::{Instant, sleep};

use super::check_feature;
use crate::api::Context;
use crate::api::answer_budget::check_names;
use crate::api::group_answer::{check_group_id, detached, encode, received};
use crate::connection::{Outcome, Request};
use crate::coordinator::Coordinator;
use crate::group::{Refusal, Response};

/// So long a request waits for its turn; then it is told to try again.
const PATIENCE: Duration = Duration::from_secs(5);
/// So often it looks whether its turn has come.
const LOOK_EVERY: Duration = Duration::from_millis(10);

pub(in crate::api) fn alter(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AlterShareGroupOffsetsRequest = match request.decode() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    let names = body.topics.iter().map(|topic| topic.partitions.len().max(1)).sum();
    if let Err(close) = check_names(&context.limits, names) {
        return close;
    }
    let (coordinator, header) = (find(context, &body.group_id), detached(&request.header));
    Outcome::later(async move {
        let answer = in_turn(coordinator, &body.group_id).await.and_then(|coordinator| {
            coordinator.call_for(&body.group_id, |shard, token, now| {
                shard.alter_share_group_offsets(token, &body, now);
            })
        });
        let response: AlterShareGroupOffsetsResponse = match received(answer).await {
            Ok(Response::AlterShareGroupOffsets(response)) => response,
            Ok(other) => unreachable!("an AlterShareGroupOffsets is not answered by {other:?}"),
            Err(error) => in_words(error).into(),
        };
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let failed = response.error_code != 0 || partitions.any(|it| it.error_code != 0);
        encode(&header, &response, failed)
    })
}

pub(in crate::api) fn delete(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DeleteShareGroupOffsetsRequest = match request.decode() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    if let Err(close) = check_names(&context.limits, body.topics.len()) {
        return close;
    }
    let (coordinator, header) = (find(context, &body.group_id), detached(&request.header));
    Outcome::later(async move {
        let answer = in_turn(coordinator, &body.group_id).await.and_then(|coordinator| {
            coordinator.call(|shard, token, now| shard.delete_share_group_offsets(token, &body, now))
        });
        let response: DeleteShareGroupOffsetsResponse = match received(answer).await {
            Ok(Response::DeleteShareGroupOffsets(response)) => response,
            Ok(other) => unreachable!("a DeleteShareGroupOffsets is not answered by {other:?}"),
            Err(error) => in_words(error).into(),
        };
        let failed = response.error_code != 0 || response.responses.iter().any(|it| it.error_code != 0);
        encode(&header, &response, failed)
    })
}

/// Deletes a share group, with its states.
pub(in crate::api) async fn delete_group(
    coordinator: Arc<Coordinator>,
    group_id: &GroupId,
) -> Result<Response, ResponseError> {
    let coordinator = in_turn(Ok(coordinator), group_id).await?;
    received(coordinator.call(|shard, token, now| shard.delete_share_group(token, group_id, now))).await
}

fn find(context: &Context, group_id: &str) -> Result<Arc<Coordinator>, ResponseError> {
    check_feature(context)?;
    check_group_id(group_id)?;
    context.coordinators.find(group_id)
}

async fn in_turn(
    coordinator: Result<Arc<Coordinator>, ResponseError>,
    group_id: &str,
) -> Result<Arc<Coordinator>, ResponseError> {
    let (coordinator, deadline) = (coordinator?, Instant::now() + PATIENCE);
    while coordinator.read(|shard| shard.is_changing_states(group_id))? && Instant::now() < deadline {
        sleep(LOOK_EVERY).await;
    }
    Ok(coordinator)
}

/// These answers carry words for every error.
fn in_words(error: ResponseError) -> Refusal {
    Refusal::new(error, error.to_string())
}
