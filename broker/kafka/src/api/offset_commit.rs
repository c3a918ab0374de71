//! OffsetCommit, versions 2 to 10.
//!
//! Responds after the offsets are committed. The handler rejects unknown partitions (UNKNOWN_TOPIC_OR_PARTITION) and,
//! in version 10, unknown topic ids (UNKNOWN_TOPIC_ID), and passes the rest to the coordinator. The response lists all
//! partitions in request order.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::{Image, Topic};
use weir_coordinator::error_codes::limit_of_group;
use weir_coordinator::group::Response;
use weir_metrics::LimitCounters;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_response::{encode, respond, without_client_id};
use super::guard::Authorizer;

/// The first version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 10;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let version = request.header.api_version;
    let mut body: OffsetCommitRequest = or_close!(request.decode());
    let header = without_client_id(&request.header);
    let authorizer = context.authorizer(&request);
    let allowed = authorizer.check_group(&body.group_id).map(|()| authorizer);
    let mut response = take_invalid_partitions(&mut body, &context.node.image(), version >= TOPIC_ID_VERSION, allowed);
    if body.topics.is_empty() {
        let failed = has_error(&response);
        return encode(&header, &response, failed);
    }
    let answer = context.coordinators.find(&body.group_id).and_then(|coordinator| {
        coordinator.call_for(&body.group_id, |shard, token, now| {
            shard.offset_commit(token, version, &body, now)
        })
    });
    let limits = context.limits.clone();
    respond(header, answer, move |answer| {
        merge_results(&mut response, answer, &limits);
        let failed = has_error(&response);
        (response, failed)
    })
}

/// Copies the coordinator's results into the pending partitions of `response`.
pub(super) fn merge_results(
    response: &mut OffsetCommitResponse,
    answer: Result<Response, ResponseError>,
    limits: &LimitCounters,
) {
    match answer {
        Ok(Response::OffsetCommit(answer)) => {
            let answered = answer.topics.iter().flat_map(|topic| &topic.partitions);
            for (partition, answered) in pending_partitions(response).zip(answered) {
                partition.error_code = answered.error_code;
            }
        }
        Ok(other) => unreachable!("unexpected response to OffsetCommit: {other:?}"),
        Err(error) => pending_partitions(response).for_each(|partition| partition.error_code = error.code()),
    }
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let limit = partitions.find_map(|partition| limit_of_group(partition.error_code));
    limit.inspect(|limit| limits.reached(*limit));
}

/// Removes unknown and unauthorized partitions from the request, and returns a response with their errors. `allowed` is
/// the authorizer for the topics, or the error for all of them.
pub(super) fn take_invalid_partitions(
    request: &mut OffsetCommitRequest,
    image: &Image,
    is_by_id: bool,
    allowed: Result<Authorizer<'_>, ResponseError>,
) -> OffsetCommitResponse {
    let mut response = OffsetCommitResponse::default();
    for mut topic in std::mem::take(&mut request.topics) {
        let (known, name) = if is_by_id {
            let known = image.topic_by_id(topic.topic_id);
            (known, known.map(|known| &*known.name))
        } else {
            (image.topic(&topic.name), Some(topic.name.as_str()))
        };
        let denied = allowed.and_then(|authorizer| authorizer.check_topics(name)).err();
        let known = known.filter(|_| denied.is_none());
        if known.is_some() && topic.partitions.is_empty() {
            // As in Kafka, the response omits a topic without partitions.
            continue;
        }
        let unknown = match known {
            None if is_by_id => ResponseError::UnknownTopicId,
            _ => ResponseError::UnknownTopicOrPartition,
        };
        let exists = |partition: &OffsetCommitRequestPartition| {
            known.is_some_and(|known| known.partition(partition.partition_index).is_some())
        };
        let results = topic.partitions.iter().map(|partition| {
            let error_code = if exists(partition) {
                0
            } else {
                denied.unwrap_or(unknown).code()
            };
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error_code)
        });
        response.topics.push(
            OffsetCommitResponseTopic::default()
                .with_name(topic.name.clone())
                .with_topic_id(topic.topic_id)
                .with_partitions(results.collect()),
        );
        topic.partitions.retain(exists);
        if let Some(known) = known.filter(|_| !topic.partitions.is_empty()) {
            request.topics.push(with_name_and_id(topic, known));
        }
    }
    response
}

/// Fills in the topic's name or id, whichever the request lacks.
fn with_name_and_id(topic: OffsetCommitRequestTopic, known: &Topic) -> OffsetCommitRequestTopic {
    let topic = topic.with_topic_id(known.id);
    if topic.name.is_empty() {
        topic.with_name(TopicName(StrBytes::from_string(known.name.to_string())))
    } else {
        topic
    }
}

/// The partitions that await the coordinator's result, in the order of its response.
fn pending_partitions(response: &mut OffsetCommitResponse) -> impl Iterator<Item = &mut OffsetCommitResponsePartition> {
    let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    partitions.filter(|partition| partition.error_code == 0)
}

pub(super) fn has_error(response: &OffsetCommitResponse) -> bool {
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|partition| partition.error_code != 0)
}
