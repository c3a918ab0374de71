//! OffsetFetch, versions 1 to 10.
//!
//! From version 8 a request can name several groups, each served by its own coordinator. Version 10 identifies topics
//! by id: unknown ids get UNKNOWN_TOPIC_ID, and a fetch of all offsets omits deleted topics. Version 1 has no
//! group-level error code, so every partition carries that error.
//!
//! A deposed coordinator could return stale offsets, and records would be consumed twice. With several replicas, the
//! response therefore waits until a majority confirms that this node was the leader when it read the offsets.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::Image;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use weir_coordinator::coordinator::Answer;
use weir_coordinator::group::Response;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_response::{await_result, encode, without_client_id};
use super::response_budget::{ResponseBudget, TOO_LARGE, check_count};

/// The first version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 10;
/// The first version with multiple groups.
const MULTI_GROUP_VERSION: i16 = 8;
/// The first version with a group-level error code.
const GROUP_ERROR_VERSION: i16 = 2;
/// The offset and epoch in an error result.
const NO_OFFSET_OR_EPOCH: i32 = -1;

/// How long to wait for a majority to confirm the coordinator's leadership.
const LEADER_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

struct RequestedGroup {
    request: OffsetFetchRequestGroup,
    /// The results for unknown and unauthorized topics.
    unknown: Vec<OffsetFetchResponseTopics>,
    answer: Result<Answer, ResponseError>,
    /// Completes when the coordinator's leadership at the time of the read is confirmed.
    confirmed: Option<oneshot::Receiver<()>>,
}

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let version = request.header.api_version;
    let body: OffsetFetchRequest = or_close!(request.decode());
    let require_stable = body.require_stable;
    let groups = if version >= MULTI_GROUP_VERSION {
        body.groups
    } else {
        vec![to_batched_group(body)]
    };
    or_close!(check_count(&context.limits, groups.len()));
    let image = context.node.image();
    let mut budget = ResponseBudget::new(&context.limits);
    let authorizer = context.authorizer(&request);
    let submit = |mut group: OffsetFetchRequestGroup| {
        let allowed = authorizer.check_group(&group.group_id);
        let mut unknown = if version >= TOPIC_ID_VERSION {
            resolve_topic_ids(&mut group, &image)
        } else {
            Vec::new()
        };
        if let Some(topics) = group.topics.as_mut().filter(|_| allowed.is_ok()) {
            let refused = authorizer.take_denied(topics, |authorizer, topic| authorizer.check_topic(&topic.name));
            unknown.extend(refused.iter().map(|(topic, error)| failed_topic(topic, error.code())));
        }
        let mut confirmed = None;
        let answer = allowed
            .and_then(|()| context.coordinators.find(&group.group_id))
            .and_then(|coordinator| {
                // A fetch of all of a group's offsets may exceed the budget. An explicit list, which can repeat
                // partitions, may not.
                let bytes = coordinator.read(|shard| shard.offset_fetch_bytes(&group))?;
                if budget.is_exhausted() || (group.topics.is_some() && !budget.fits(bytes)) {
                    return Err(TOO_LARGE);
                }
                budget.consume(bytes);
                let answer =
                    coordinator.call(|shard, token, now| shard.offset_fetch(token, &group, require_stable, now))?;
                confirmed = Some(coordinator.confirm());
                Ok(answer)
            });
        RequestedGroup {
            request: group,
            unknown,
            answer,
            confirmed,
        }
    };
    let pending: Vec<RequestedGroup> = groups.into_iter().map(submit).collect();
    drop(image);
    let (header, connection) = (without_client_id(&request.header), request.connection);
    let context = Arc::clone(context);
    Outcome::later(async move {
        let mut groups = Vec::with_capacity(pending.len());
        let deadline = Instant::now() + LEADER_CHECK_TIMEOUT;
        for pending in pending {
            let fetches_all = pending.request.topics.is_none();
            let mut group = group_result(pending, version, &context, deadline).await;
            let authorizer = context.authorizer_for(&connection, header.api);
            group
                .topics
                .retain(|topic| !fetches_all || authorizer.allows_topic(&topic.name));
            groups.push(group);
        }
        let failed = groups.iter().any(has_error);
        let response = if version >= MULTI_GROUP_VERSION {
            OffsetFetchResponse::default().with_groups(groups)
        } else {
            to_single_group_response(groups.pop().unwrap_or_default(), version)
        };
        encode(&header, &response, failed)
    })
}

async fn group_result(
    pending: RequestedGroup,
    version: i16,
    context: &Context,
    deadline: Instant,
) -> OffsetFetchResponseGroup {
    let (request, unknown) = (pending.request, pending.unknown);
    let mut answer = await_result(pending.answer).await;
    if let Some(confirmed) = pending.confirmed
        && !matches!(timeout_at(deadline, confirmed).await, Ok(Ok(())))
    {
        answer = answer.and(Err(ResponseError::NotCoordinator));
    }
    let mut group = match answer {
        Ok(Response::OffsetFetch(group)) => group,
        Ok(other) => unreachable!("unexpected response to OffsetFetch: {other:?}"),
        Err(error) => OffsetFetchResponseGroup::default().with_error_code(error.code()),
    };
    group.group_id = request.group_id;
    if group.error_code != 0 {
        if version < GROUP_ERROR_VERSION {
            let topics = request.topics.iter().flatten();
            group.topics = topics.map(|topic| failed_topic(topic, group.error_code)).collect();
            group.topics.extend(unknown);
        }
        return group;
    }
    if version >= TOPIC_ID_VERSION && request.topics.is_none() {
        let image = context.node.image();
        group.topics.retain_mut(|topic| {
            let known = image.topic(&topic.name);
            topic.topic_id = known.map_or(topic.topic_id, |known| known.id);
            known.is_some()
        });
    }
    group.topics.extend(unknown);
    group
}

/// Resolves topic ids to names. Removes the unknown topics and returns their errors.
fn resolve_topic_ids(group: &mut OffsetFetchRequestGroup, image: &Image) -> Vec<OffsetFetchResponseTopics> {
    let mut unknown = Vec::new();
    group.topics.iter_mut().for_each(|topics| {
        topics.retain_mut(|topic| match image.topic_by_id(topic.topic_id) {
            Some(known) => {
                topic.name = TopicName(StrBytes::from_string(known.name.to_string()));
                true
            }
            None => {
                unknown.push(failed_topic(topic, ResponseError::UnknownTopicId.code()));
                false
            }
        });
    });
    unknown
}

fn failed_topic(topic: &OffsetFetchRequestTopics, error_code: i16) -> OffsetFetchResponseTopics {
    let failed = |partition: &i32| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(*partition)
            .with_committed_offset(NO_OFFSET_OR_EPOCH.into())
            .with_committed_leader_epoch(NO_OFFSET_OR_EPOCH)
            .with_metadata(Some(StrBytes::new()))
            .with_error_code(error_code)
    };
    OffsetFetchResponseTopics::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic.topic_id)
        .with_partitions(topic.partition_indexes.iter().map(failed).collect())
}

/// Converts a single-group request (before version 8) to the batched form.
fn to_batched_group(request: OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topics = request.topics.map(|topics| {
        let topic = topics.into_iter().map(|topic| {
            OffsetFetchRequestTopics::default()
                .with_name(topic.name)
                .with_partition_indexes(topic.partition_indexes)
        });
        topic.collect()
    });
    OffsetFetchRequestGroup::default()
        .with_group_id(request.group_id)
        .with_topics(topics)
}

/// Converts a group's result to the single-group response (before version 8).
fn to_single_group_response(group: OffsetFetchResponseGroup, version: i16) -> OffsetFetchResponse {
    let partition = |partition: OffsetFetchResponsePartitions| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_committed_offset(partition.committed_offset)
            .with_committed_leader_epoch(partition.committed_leader_epoch)
            .with_metadata(partition.metadata)
            .with_error_code(partition.error_code)
    };
    let topic = |topic: OffsetFetchResponseTopics| {
        OffsetFetchResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(topic.partitions.into_iter().map(partition).collect())
    };
    let response = OffsetFetchResponse::default().with_topics(group.topics.into_iter().map(topic).collect());
    if version < GROUP_ERROR_VERSION {
        response
    } else {
        response.with_error_code(group.error_code)
    }
}

fn has_error(group: &OffsetFetchResponseGroup) -> bool {
    let mut partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
    group.error_code != 0 || partitions.any(|partition| partition.error_code != 0)
}
