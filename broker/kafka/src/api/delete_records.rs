//! DeleteRecords, versions 0 to 2 (KIP-107).
//!
//! Responds after the new log start offsets are durable, so deleted records never reappear. For a partition that is
//! named more than once, the last offset wins and there is one result, as in Kafka. Internal topics get
//! INVALID_TOPIC_EXCEPTION, and compact-only topics POLICY_VIOLATION.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse, TopicName};
use node::metadata::topic_name::is_internal_topic;
use node::{DeleteRecordsError, Partition, TopicKey};
use tokio::time::{Instant, sleep};
use weir_coordinator::error_codes as errors;
use weir_network::connection::{Outcome, Request};

use super::metadata_change::timeout_of;
use super::response_budget::check_count;
use super::{Context, reply};

/// The offset that deletes all records (`DeleteRecordsRequest.HIGH_WATERMARK`).
const DELETE_TO_HIGH_WATERMARK: i64 = -1;
/// The low watermark that accompanies an error.
const NO_LOW_WATERMARK: i64 = -1;
/// How long to wait for a flush before the deletion is tried again.
const FLUSH_WAIT: Duration = Duration::from_millis(2);

/// Each partition's new low watermark or error; `None` while pending.
type LowWatermarkResults = Vec<Option<Result<i64, ResponseError>>>;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DeleteRecordsRequest = or_close!(request.decode());
    let count = body.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    or_close!(check_count(&context.limits, count));
    let requested = requested_offsets(&body);
    let mut found = Vec::with_capacity(requested.len());
    for of_topic in requested.chunk_by(|one, next| one.0 == next.0) {
        let allowed = context.authorizer(&request).check_topic(&of_topic[0].0);
        for (topic, index, _) in of_topic {
            found.push(allowed.and_then(|()| find_partition(context, topic, *index)));
        }
    }
    let mut results: LowWatermarkResults = found
        .iter()
        .map(|found| found.as_ref().err().map(|error| Err(*error)))
        .collect();
    if results.iter().all(Option::is_some) {
        return respond(&request, &requested, &results);
    }
    let deadline = Instant::now() + timeout_of(body.timeout_ms);
    // Use the log end to cover every acknowledged record: with acks=1, some may be above the high watermark.
    let offsets: Vec<i64> = found
        .iter()
        .zip(&requested)
        .map(|(found, (_, _, offset))| match found {
            Ok(partition) if *offset == DELETE_TO_HIGH_WATERMARK => partition.reader().end_offset(),
            _ => *offset,
        })
        .collect();
    let context = context.clone();
    Outcome::later(async move {
        loop {
            let pending: Vec<usize> = (0..requested.len()).filter(|slot| results[*slot].is_none()).collect();
            let targets: Vec<_> = pending
                .iter()
                .filter_map(|slot| Some((found[*slot].as_ref().ok()?.clone(), offsets[*slot])))
                .collect();
            let node = context.node.clone();
            let Ok(deleted) = tokio::task::spawn_blocking(move || node.delete_records(&targets)).await else {
                return Outcome::Close("the DeleteRecords request was aborted".into());
            };
            let timed_out = Instant::now() >= deadline;
            for (slot, deleted) in pending.into_iter().zip(deleted) {
                results[slot] = match deleted {
                    Ok(low_watermark) => Some(Ok(low_watermark)),
                    Err(DeleteRecordsError::NotSynced) if !timed_out => None,
                    Err(error) => Some(Err(response_error(&error))),
                };
            }
            if results.iter().all(Option::is_some) {
                return respond(&request, &requested, &results);
            }
            sleep(FLUSH_WAIT).await;
        }
    })
}

/// The distinct partitions in order of first occurrence, each with its last requested offset.
fn requested_offsets(body: &DeleteRecordsRequest) -> Vec<(TopicName, i32, i64)> {
    let mut offsets: Vec<(TopicName, i32, i64)> = Vec::new();
    let mut slots = BTreeMap::new();
    for topic in &body.topics {
        for partition in &topic.partitions {
            let slot = *slots
                .entry((topic.name.as_str(), partition.partition_index))
                .or_insert_with(|| {
                    offsets.push((topic.name.clone(), partition.partition_index, partition.offset));
                    offsets.len() - 1
                });
            offsets[slot].2 = partition.offset;
        }
    }
    offsets
}

fn find_partition(context: &Context, topic: &str, index: i32) -> Result<Arc<Partition>, ResponseError> {
    let image = context.node.image();
    let exists = image.topic(topic).is_some_and(|topic| topic.partition(index).is_some());
    if !exists {
        return Err(ResponseError::UnknownTopicOrPartition);
    }
    if is_internal_topic(topic) {
        return Err(ResponseError::InvalidTopicException);
    }
    let locator = context.node.locator();
    let partition = locator.find(TopicKey::Name(topic), index).here();
    let partition = partition.ok_or(ResponseError::NotLeaderOrFollower)?;
    if partition.dir().is_blocked() {
        return Err(ResponseError::KafkaStorageError);
    }
    let settings = partition.settings();
    if settings.rules.compacted && !settings.log.delete {
        return Err(ResponseError::PolicyViolation);
    }
    Ok(partition.clone())
}

fn response_error(error: &DeleteRecordsError) -> ResponseError {
    match error {
        DeleteRecordsError::NotLeader => ResponseError::NotLeaderOrFollower,
        DeleteRecordsError::Log(error) => errors::of_log(error),
        DeleteRecordsError::NotSynced => ResponseError::RequestTimedOut,
        DeleteRecordsError::Storage(_) => ResponseError::KafkaStorageError,
    }
}

fn respond(request: &Request, requested: &[(TopicName, i32, i64)], results: &LowWatermarkResults) -> Outcome {
    let mut topics: Vec<DeleteRecordsTopicResult> = Vec::new();
    let mut slots: BTreeMap<&str, usize> = BTreeMap::new();
    let mut failed = false;
    for ((name, index, _), result) in requested.iter().zip(results) {
        let slot = *slots.entry(name.as_str()).or_insert_with(|| {
            topics.push(DeleteRecordsTopicResult::default().with_name(name.clone()));
            topics.len() - 1
        });
        let (low_watermark, error_code) = match result {
            Some(Ok(low_watermark)) => (*low_watermark, 0),
            Some(Err(error)) => (NO_LOW_WATERMARK, error.code()),
            None => (NO_LOW_WATERMARK, ResponseError::RequestTimedOut.code()),
        };
        failed |= error_code != 0;
        topics[slot].partitions.push(
            DeleteRecordsPartitionResult::default()
                .with_partition_index(*index)
                .with_low_watermark(low_watermark)
                .with_error_code(error_code),
        );
    }
    reply(request, &DeleteRecordsResponse::default().with_topics(topics), failed)
}

#[cfg(test)]
mod tests;
