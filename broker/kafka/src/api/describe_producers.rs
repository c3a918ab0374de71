//! DescribeProducers, version 0 (KIP-664): the idempotent producers that a partition remembers, ordered by id.
//!
//! Deviation: the last timestamp is the last batch's append time; Kafka reports its largest record timestamp.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};
use node::TopicKey;
use node::metadata::decide::Refusal;
use node::metadata::topic_name::validate_topic_name;
use storage::producer_state::ProducerStates;
use weir_network::connection::{Outcome, Request};

use super::guard::denial_message;
use super::response_budget::{ResponseBudget, TOO_LARGE, TOO_LARGE_MESSAGE, check_count};
use super::{Context, reply};
use crate::controller::decide::ApiError;
use crate::error_fields::ErrorFields;

/// No transaction is open.
const NO_OFFSET: i64 = -1;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeProducersRequest = or_close!(request.decode());
    let count = body.topics.iter().map(|topic| 1 + topic.partition_indexes.len()).sum();
    or_close!(check_count(&context.limits, count));
    let mut budget = ResponseBudget::new(&context.limits);
    let topics = body.topics.iter().map(|topic| {
        let error = check_topic(context, &request, &topic.name).err();
        let partitions = topic.partition_indexes.iter().map(|&index| {
            let found = match &error {
                Some(error) => Err(error.clone()),
                None if budget.is_exhausted() => Err(ApiError::new(TOO_LARGE, TOO_LARGE_MESSAGE.to_owned())),
                None => producers(context, &topic.name, index),
            };
            budget.consume(found.as_ref().map_or(0, Vec::len) * 2 * size_of::<ProducerState>());
            PartitionResponse::default()
                .with_partition_index(index)
                .with_error(found.as_ref().err())
                .with_active_producers(found.unwrap_or_default())
        });
        TopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let response = DescribeProducersResponse::default().with_topics(topics.collect());
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let failed = partitions.any(|partition| partition.error_code != 0);
    reply(&request, &response, failed)
}

fn check_topic(context: &Context, request: &Request, topic: &str) -> Result<(), ApiError> {
    validate_topic_name(topic)
        .map_err(|error| ApiError::new(ResponseError::InvalidTopicException, error.to_string()))?;
    context
        .authorizer(request)
        .check_topic(topic)
        .map_err(|error| ApiError::new(error, denial_message(error).to_string()))?;
    match context.node.image().topic(topic) {
        Some(_) => Ok(()),
        None => Err(Refusal::no_topic(topic).into()),
    }
}

fn producers(context: &Context, topic: &str, index: i32) -> Result<Vec<ProducerState>, ApiError> {
    let image = context.node.image();
    let exists = image.topic(topic).is_some_and(|topic| topic.partition(index).is_some());
    if !exists {
        return Err(ApiError::code_only(ResponseError::UnknownTopicOrPartition));
    }
    let locator = context.node.locator();
    let partition = locator.find(TopicKey::Name(topic), index).here();
    let partition = partition.ok_or_else(|| ApiError::code_only(ResponseError::NotLeaderOrFollower))?;
    if partition.dir().is_blocked() || partition.out_of_service().is_some() {
        return Err(ApiError::code_only(ResponseError::KafkaStorageError));
    }
    partition
        .with_producers(to_wire_states)
        .ok_or_else(|| ApiError::code_only(ResponseError::NotLeaderOrFollower))
}

fn to_wire_states(producers: &ProducerStates) -> Vec<ProducerState> {
    let states = producers.iter().map(|(id, entry)| {
        ProducerState::default()
            .with_producer_id(ProducerId(id))
            .with_producer_epoch(i32::from(entry.epoch()))
            .with_last_sequence(entry.last_sequence())
            .with_last_timestamp(entry.last_timestamp())
            .with_coordinator_epoch(entry.coordinator_epoch())
            .with_current_txn_start_offset(entry.transaction_first_offset().unwrap_or(NO_OFFSET))
    });
    states.collect()
}

#[cfg(test)]
mod tests;
