//! OffsetDelete, version 0 (KIP-496). The handler rejects unknown partitions and passes the rest to the coordinator.
//! Responds after the tombstones are committed. As in Kafka, the rejected partitions are listed first, and a response
//! with a group-level error lists no partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse, TopicName};
use node::metadata::image::Image;
use weir_coordinator::group::Response;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_response::{check_group_id, respond, without_client_id};
use super::response_budget::check_count;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: OffsetDeleteRequest = or_close!(request.decode());
    let count = body.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    or_close!(check_count(&context.limits, count));
    let authorizer = context.authorizer(&request);
    let allowed = authorizer.check_group(&body.group_id);
    let rejected = take_invalid_partitions(&mut body, &context.node.image(), |name| {
        allowed.and_then(|()| authorizer.check_topic(name))
    });
    let answer = allowed
        .and_then(|()| check_group_id(&body.group_id))
        .and_then(|()| context.coordinators.find(&body.group_id))
        .and_then(|coordinator| coordinator.call(|shard, token, now| shard.offset_delete(token, &body, now)));
    respond(without_client_id(&request.header), answer, move |answer| {
        let response = match answer {
            Ok(Response::OffsetDelete(response)) if response.error_code == 0 => merge_results(rejected, response),
            Ok(Response::OffsetDelete(response)) => response,
            Ok(other) => unreachable!("unexpected response to OffsetDelete: {other:?}"),
            Err(error) => OffsetDeleteResponse::default().with_error_code(error.code()),
        };
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let failed = response.error_code != 0 || partitions.any(|partition| partition.error_code != 0);
        (response, failed)
    })
}

/// The response's topics, deduplicated by name.
#[derive(Default)]
struct TopicResults {
    topics: Vec<OffsetDeleteResponseTopic>,
    positions: BTreeMap<TopicName, usize>,
}

impl TopicResults {
    fn add(&mut self, name: TopicName, partitions: Vec<OffsetDeleteResponsePartition>) {
        let position = *self.positions.entry(name.clone()).or_insert_with(|| {
            self.topics.push(OffsetDeleteResponseTopic::default().with_name(name));
            self.topics.len() - 1
        });
        self.topics[position].partitions.extend(partitions);
    }
}

/// Removes unknown and unauthorized partitions from the request, and returns their errors.
fn take_invalid_partitions(
    request: &mut OffsetDeleteRequest,
    image: &Image,
    check: impl Fn(&str) -> Result<(), ResponseError>,
) -> TopicResults {
    let mut rejected = TopicResults::default();
    for topic in &mut request.topics {
        let denied = check(&topic.name).err();
        let known = image.topic(&topic.name).filter(|_| denied.is_none());
        let is_unknown = |index: i32| known.is_none_or(|known| known.partition(index).is_none());
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        let partitions: Vec<_> = indexes
            .filter(|index| is_unknown(*index))
            .map(|index| {
                OffsetDeleteResponsePartition::default()
                    .with_partition_index(index)
                    .with_error_code(denied.unwrap_or(ResponseError::UnknownTopicOrPartition).code())
            })
            .collect();
        topic
            .partitions
            .retain(|partition| !is_unknown(partition.partition_index));
        // An unknown topic is listed even if the request names none of its partitions.
        if known.is_none() || !partitions.is_empty() {
            rejected.add(topic.name.clone(), partitions);
        }
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    rejected
}

fn merge_results(mut rejected: TopicResults, response: OffsetDeleteResponse) -> OffsetDeleteResponse {
    if rejected.topics.is_empty() {
        return response;
    }
    for topic in response.topics {
        rejected.add(topic.name, topic.partitions);
    }
    OffsetDeleteResponse::default().with_topics(rejected.topics)
}

#[cfg(test)]
mod tests;
