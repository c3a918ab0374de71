//! AlterPartitionReassignments (api key 45), versions 0 and 1.
//!
//! The replicas move by and by: the partition's leader brings its group to them, and says when it is there.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
use kafka_protocol::protocol::StrBytes;

use storage::journal::GroupId;

use super::{ApiError, Decision};
use node::metadata::decide::{MAX_RECORDS_PER_OPERATION, assignment, is_table, reassign};
use node::metadata::image::Image;
use node::metadata::record::Record;

/// Decides on an AlterPartitionReassignments request.
pub fn alter_partition_reassignments(
    image: &Image,
    request: &AlterPartitionReassignmentsRequest,
) -> Decision<AlterPartitionReassignmentsResponse> {
    let is_late = request.timeout_ms <= 0;
    let mut records = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let begun = records.len();
        let mut partitions: Vec<_> = topic
            .partitions
            .iter()
            .map(|target| {
                let result = match is_late {
                    true => Err(bare(ResponseError::RequestTimedOut)),
                    false if records.len() >= MAX_RECORDS_PER_OPERATION => Err(bare(ResponseError::PolicyViolation)),
                    false => moved(image, &topic.name, target, request.allow_replication_factor_change),
                };
                let result = result.map(|record| records.extend(record));
                let error = result.err();
                ReassignablePartitionResponse::default()
                    .with_partition_index(target.partition_index)
                    .with_error_code(error.as_ref().map_or(0, ApiError::code))
                    .with_error_message(error.as_ref().and_then(ApiError::text))
            })
            .collect();
        if let Err(error) = check_table(image, &topic.name, &records[begun..]) {
            records.truncate(begun);
            for partition in partitions.iter_mut().filter(|it| it.error_code == 0) {
                partition.error_code = error.code();
                partition.error_message = error.text();
            }
        }
        let answered = ReassignableTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions);
        topics.push(answered);
    }
    // Kafka answers a request for nothing with an empty message in place of none.
    let message = request.topics.is_empty().then(StrBytes::default);
    let response = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(request.allow_replication_factor_change)
        .with_error_code(if is_late {
            ResponseError::RequestTimedOut.code()
        } else {
            0
        })
        .with_error_message(message.filter(|_| !is_late))
        .with_responses(topics);
    Decision { records, response }
}

/// Refuses moves after which no node has all of a table.
fn check_table(image: &Image, topic: &str, moves: &[Record]) -> Result<(), ApiError> {
    let Some(topic) = image
        .topic(topic)
        .filter(|_| is_table(image, topic) && !moves.is_empty())
    else {
        return Ok(());
    };
    let mut partitions = topic.partitions.clone();
    for record in moves {
        if let Record::PartitionChange(change) = record
            && let Some(partition) = partitions.get_mut(change.partition_id as usize)
        {
            partition.change(change);
        }
    }
    Ok(assignment::check_together(&partitions)?)
}

/// The record that moves a partition's replicas; `None` where they are where they are to be.
fn moved(
    image: &Image,
    topic: &str,
    target: &ReassignablePartition,
    may_change_factor: bool,
) -> Result<Option<Record>, ApiError> {
    let index = target.partition_index;
    // Its name may be as long as a request, and stand at each of its partitions.
    let unknown = || {
        ApiError::new(
            ResponseError::UnknownTopicOrPartition,
            "Unable to find this partition in the topic.",
        )
    };
    let topic = image.topic(topic).ok_or_else(unknown)?;
    let partition = topic.partition(index).ok_or_else(unknown)?;
    let group = GroupId {
        topic_id: topic.id,
        partition: index,
    };
    let Some(replicas) = &target.replicas else {
        if !partition.is_changing() {
            return Err(bare(ResponseError::NoReassignmentInProgress));
        }
        // Back to those from before: also to one that only has another disk, and is filled again.
        let was_there = |node: &&i32| !partition.adding_replicas.contains(node) || partition.isr.contains(node);
        let before = partition.replicas.iter().filter(was_there);
        let before: Vec<i32> = before.copied().collect();
        if before.is_empty() {
            return Err(ApiError::new(
                ResponseError::InvalidReplicaAssignment,
                "Cannot cancel the reassignment: no original replica remains. Specify the target replicas instead.",
            ));
        }
        return Ok(reassign(partition, group, &before));
    };
    let brokers: Vec<i32> = replicas.iter().map(|broker| broker.0).collect();
    let wanted = assignment::manual(image, index, &brokers, None)?;
    let factor = partition.target().count();
    if !may_change_factor && wanted.replicas.len() != factor {
        let message = format!(
            "The replication factor is changed from {factor} to {}, which the request does not allow.",
            wanted.replicas.len()
        );
        return Err(ApiError::new(ResponseError::InvalidReplicationFactor, message));
    }
    Ok(reassign(partition, group, &wanted.replicas))
}

fn bare(error: ResponseError) -> ApiError {
    ApiError { error, message: None }
}
