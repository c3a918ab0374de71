//! DescribeTopicPartitions (api key 75), version 0 (KIP-966).
//!
//! Returns the named topics, or all, sorted by name and paginated with a cursor. The two eligible leader replica (ELR)
//! lists are always empty, as in Kafka without that feature.

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};

use super::{LeaderAndEpoch, NO_BROKER, View, all_operations, broker_ids, topic_name};
use node::metadata::image::{Partition, Topic};
use node::metadata::topic_name::{is_internal_topic, validate_topic_name};
use security::acl::ResourceType;

/// Builds the DescribeTopicPartitions response. `max_partitions` is `max.request.partition.size.limit`.
/// Topics that fail `is_visible` appear in neither the response nor its cursor.
pub fn describe_topic_partitions(
    view: &View<'_>,
    request: &DescribeTopicPartitionsRequest,
    max_partitions: i32,
    mut is_visible: impl FnMut(&str) -> bool,
) -> DescribeTopicPartitionsResponse {
    let all = request.topics.is_empty();
    let (from, from_partition) = request
        .cursor
        .as_ref()
        .map_or(("", 0), |cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    let in_range = |name: &&str| *name >= from;
    let mut names: BTreeSet<&str> = match all {
        true => view.image.topics().map(|topic| &*topic.name).filter(in_range).collect(),
        false => request
            .topics
            .iter()
            .map(|it| it.name.as_str())
            .filter(in_range)
            .collect(),
    };
    let is_cursor_valid = all || request.cursor.is_none() || names.contains(from);
    let Some(from_partition) = usize::try_from(from_partition).ok().filter(|_| is_cursor_valid) else {
        return invalid_cursor_response(request);
    };

    names.retain(|name| is_visible(name));
    let mut left = usize::try_from(request.response_partition_limit.min(max_partitions))
        .unwrap_or(0)
        .max(1);
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in names {
        let start = if name == from { from_partition } else { 0 };
        if left == 0 {
            response.next_cursor = Some(cursor(name, 0));
            break;
        }
        let Some(found) = view.topic(name) else {
            // A listing of all topics omits those that are being created or deleted.
            if !all {
                response.topics.push(unknown_topic(name));
            }
            continue;
        };
        let count = found.leaders.len();
        let end = count.min(start.saturating_add(left));
        let partitions = found.partitions().take(end).skip(start);
        let shown = partitions
            .map(|(index, known, leadership)| describe_partition(view, (found.topic, index), known, leadership));
        response.topics.push(known_topic(found.topic, shown.collect()));
        if end < count {
            response.next_cursor = Some(cursor(name, end as i32));
            break;
        }
        left -= end.saturating_sub(start);
    }
    response
}

fn cursor(name: &str, partition_index: i32) -> Cursor {
    Cursor::default()
        .with_topic_name(topic_name(name))
        .with_partition_index(partition_index)
}

fn known_topic(
    topic: &Topic,
    partitions: Vec<DescribeTopicPartitionsResponsePartition>,
) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(topic_name(&topic.name)))
        .with_topic_id(topic.id)
        .with_is_internal(is_internal_topic(&topic.name))
        .with_partitions(partitions)
        .with_topic_authorized_operations(all_operations(ResourceType::Topic, true))
}

fn unknown_topic(name: &str) -> DescribeTopicPartitionsResponseTopic {
    let error = match validate_topic_name(name) {
        Ok(()) => ResponseError::UnknownTopicOrPartition,
        Err(_) => ResponseError::InvalidTopicException,
    };
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(error.code())
        .with_name(Some(topic_name(name)))
        .with_is_internal(is_internal_topic(name))
        .with_topic_authorized_operations(all_operations(ResourceType::Topic, true))
}

fn describe_partition(
    view: &View<'_>,
    (topic, index): (&Topic, i32),
    partition: &Partition,
    leadership: LeaderAndEpoch,
) -> DescribeTopicPartitionsResponsePartition {
    let is_reachable = view
        .image
        .broker(leadership.leader)
        .is_some_and(|b| b.endpoint(view.listener).is_some());
    let listed = view.listed_replicas((topic, index), partition, leadership.leader);
    DescribeTopicPartitionsResponsePartition::default()
        .with_partition_index(index)
        .with_leader_id(BrokerId(if is_reachable { leadership.leader } else { NO_BROKER }))
        .with_leader_epoch(leadership.epoch)
        .with_replica_nodes(broker_ids(listed.replicas.iter()))
        .with_isr_nodes(broker_ids(listed.in_sync.iter()))
        .with_eligible_leader_replicas(Some(Vec::new()))
        .with_last_known_elr(Some(Vec::new()))
        .with_offline_replicas(view.offline_replicas(&listed.replicas))
}

/// If the cursor is negative or names an unrequested topic, every topic gets INVALID_REQUEST.
fn invalid_cursor_response(request: &DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse {
    let topics = request.topics.iter().map(|topic| {
        DescribeTopicPartitionsResponseTopic::default()
            .with_error_code(ResponseError::InvalidRequest.code())
            .with_name(Some(topic.name.clone()))
    });
    DescribeTopicPartitionsResponse::default().with_topics(topics.collect())
}
