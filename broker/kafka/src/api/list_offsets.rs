//! ListOffsets, versions 1 to 11.
//!
//! Special timestamps: −1 latest (the high watermark; the last stable offset for read_committed), −2 earliest, −3 the
//! record with the largest timestamp (KIP-734), −4 earliest local (KIP-405), −5 latest tiered, −6 earliest pending
//! upload. For a non-tiered topic, −4 is the log start, and −5 and −6 return offset −1 without an error, as in Kafka.
//! Only lookups by time and −3 wait for the remote store; unlike in Kafka, −3 covers both tiers. A special timestamp
//! that the request version lacks gets UNSUPPORTED_VERSION. A duplicated partition gets one INVALID_REQUEST.
//!
//! The high watermark passes acks=1 writes only after they are synced. A request for the latest offset waits up to
//! [`SYNC_TIMEOUT`] for that, so that a client sees its own writes, as in Kafka with one replica. A new leader that has
//! not established its high watermark by then returns OFFSET_NOT_AVAILABLE.

mod remote;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use consensus::BatchEnd;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use node::{Isolation, Partition, TopicKey, Visible};
use storage::log::{LogReader, TimestampedOffset};
use weir_coordinator::error_codes as errors;
use weir_network::connection::{Outcome, Request};

use super::leader_epoch_check::{check_current_epoch, is_new_leader};
use super::partition_lookup::{isolation_of, require_local};
use super::{Context, remote_epochs};
use remote::RemoteLookup;

/// The first version whose response has the leader epoch.
const LEADER_EPOCH_VERSION: i16 = 4;

/// The first version whose clients understand OFFSET_NOT_AVAILABLE.
const OFFSET_NOT_AVAILABLE_VERSION: i16 = 5;

/// How long a request waits for appended records to be synced.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ListOffsetsRequest = or_close!(request.decode());
    let (newly_led, unsynced) = (newly_led_partitions(context, &body), uncommitted_ends(context, &body));
    // A lookup by time reads from disk, so it must not run on the connection's task.
    let by_time = requested_partitions(&body).any(|(_, query)| is_timestamp_lookup(query));
    let context = context.clone();
    if !by_time && newly_led.is_empty() && unsynced.is_empty() {
        return respond(&request, &resolve_local_offsets(&context, &request, &body).0);
    }
    Outcome::later(async move {
        let synced = async {
            for partition in newly_led {
                let _ = partition.writable().await;
            }
            for (partition, end) in unsynced {
                // If the partition fails meanwhile, the response reports its current state.
                let _ = partition.committed(end).await;
            }
        };
        let _ = tokio::time::timeout(SYNC_TIMEOUT, synced).await;
        if !by_time {
            return respond(&request, &resolve_local_offsets(&context, &request, &body).0);
        }
        let (reading, timeout_ms) = (context.clone(), body.timeout_ms);
        let work = tokio::task::spawn_blocking(move || (resolve_local_offsets(&reading, &request, &body), request));
        let ((mut response, lookups), request) = match work.await {
            Ok(answered) => answered,
            Err(error) => return Outcome::Close(error.to_string().into()),
        };
        let results = remote::look_up_all(&context, &lookups, timeout_ms).await;
        for (lookup, found) in lookups.iter().zip(results) {
            let result = &mut response.topics[lookup.slot.0].partitions[lookup.slot.1];
            *result = partition_response(result.partition_index, found, request.header.api_version);
        }
        respond(&request, &response)
    })
}

fn respond(request: &Request, response: &ListOffsetsResponse) -> Outcome {
    let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
    let failed = partitions.any(|it| it.error_code != 0);
    super::reply(request, response, failed)
}

fn requested_partitions(request: &ListOffsetsRequest) -> impl Iterator<Item = (&str, &ListOffsetsPartition)> {
    request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|queries| (topic.name.as_str(), queries))
    })
}

/// The partitions whose offsets are not yet known because this node has just become their leader.
fn newly_led_partitions(context: &Context, request: &ListOffsetsRequest) -> Vec<Arc<Partition>> {
    let locator = context.node.locator();
    let partitions = requested_partitions(request).filter_map(|(topic, query)| {
        let partition = locator.find(TopicKey::Name(topic), query.partition_index).here()?;
        is_new_leader(partition).then(|| partition.clone())
    });
    partitions.collect()
}

/// The partitions with uncommitted records that the request depends on, each with its log end.
fn uncommitted_ends(context: &Context, request: &ListOffsetsRequest) -> Vec<(Arc<Partition>, BatchEnd)> {
    let locator = context.node.locator();
    let of_end =
        requested_partitions(request).filter(|(_, query)| query.timestamp == LATEST || is_timestamp_lookup(query));
    let partitions = of_end.filter_map(|(topic, query)| {
        let partition = locator.find(TopicKey::Name(topic), query.partition_index).here()?;
        let end = partition.uncommitted_end()?;
        // A follower returns an error, so there is nothing to wait for.
        if partition.may_be_replicated() && partition.leader_epoch().is_none() {
            return None;
        }
        Some((Arc::as_ptr(partition), (partition.clone(), end)))
    });
    let partitions: HashMap<_, _> = partitions.collect();
    partitions.into_values().collect()
}

fn is_timestamp_lookup(partition: &ListOffsetsPartition) -> bool {
    partition.timestamp >= 0 || partition.timestamp == MAX_TIMESTAMP
}

/// Returns the results from the local logs, and the lookups that still need the remote store.
fn resolve_local_offsets(
    context: &Context,
    request: &Request,
    body: &ListOffsetsRequest,
) -> (ListOffsetsResponse, Vec<RemoteLookup>) {
    let mut response = ListOffsetsResponse::default();
    let mut lookups = Vec::new();
    let repeated = duplicate_partitions(body);
    let isolation = isolation_of(body.isolation_level);
    let mut refused = HashSet::new();
    for topic in &body.topics {
        let mut results = ListOffsetsTopicResponse::default().with_name(topic.name.clone());
        let allowed = context.authorizer(request).check_topic(&topic.name);
        for query in &topic.partitions {
            let key = (topic.name.as_str(), query.partition_index);
            let found = match isolation {
                _ if allowed.is_err() => allowed.map(|()| None),
                None => Err(ResponseError::UnknownServerError),
                Some(isolation) if !repeated.contains(&key) => {
                    find_offset(context, key, query, isolation, request.header.api_version)
                }
                Some(_) if refused.insert(key) => Err(ResponseError::InvalidRequest),
                Some(_) => continue,
            };
            if let (Ok(local), Some(isolation), true) = (found, isolation, is_timestamp_lookup(query))
                && let Some(partition) = context.node.topics().partition(key.0, key.1)
                && partition.remote_pointer().is_some()
            {
                lookups.push(RemoteLookup {
                    slot: (response.topics.len(), results.partitions.len()),
                    limit: Visible::of(partition.reader()).end(isolation),
                    partition,
                    timestamp: query.timestamp,
                    local,
                });
            }
            results.partitions.push(partition_response(
                query.partition_index,
                found,
                request.header.api_version,
            ));
        }
        if !results.partitions.is_empty() {
            response.topics.push(results);
        }
    }
    (response, lookups)
}

/// The partitions that a request names more than once.
fn duplicate_partitions(request: &ListOffsetsRequest) -> HashSet<(&str, i32)> {
    let keys = requested_partitions(request).map(|(topic, query)| (topic, query.partition_index));
    let mut seen = HashSet::new();
    keys.filter(|key| !seen.insert(*key)).collect()
}

fn find_offset(
    context: &Context,
    (topic, partition): (&str, i32),
    query: &ListOffsetsPartition,
    isolation: Isolation,
    version: i16,
) -> Result<Option<TimestampedOffset>, ResponseError> {
    if !is_timestamp_supported(query.timestamp, version) {
        return Err(ResponseError::UnsupportedVersion);
    }
    let (locator, topic) = (context.node.locator(), TopicKey::Name(topic));
    let partition = require_local(locator.find(topic, partition), topic)?;
    look_up_in_partition(context, partition, query, isolation).map_err(|error| match error {
        ResponseError::OffsetNotAvailable if version < OFFSET_NOT_AVAILABLE_VERSION => {
            ResponseError::LeaderNotAvailable
        }
        error => errors::unless_deleted(error, &context.node, partition.id.topic_id),
    })
}

/// Whether a request of this version may ask for this timestamp (Kafka: `ReplicaManager.timestampMinSupportedVersion`).
fn is_timestamp_supported(timestamp: i64, version: i16) -> bool {
    let min_version = match timestamp {
        0.. | LATEST | EARLIEST => 1,
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        _ => return false,
    };
    version >= min_version
}

fn partition_response(
    index: i32,
    found: Result<Option<TimestampedOffset>, ResponseError>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let result = ListOffsetsPartitionResponse::default().with_partition_index(index);
    match found {
        Ok(Some(found)) => result
            .with_timestamp(found.timestamp)
            .with_offset(found.offset)
            .with_leader_epoch(if version < LEADER_EPOCH_VERSION {
                -1
            } else {
                found.leader_epoch
            }),
        // The timestamp, offset and epoch default to -1.
        none => result.with_error_code(none.err().map_or(0, |error| error.code())),
    }
}

fn look_up_in_partition(
    context: &Context,
    partition: &Arc<Partition>,
    query: &ListOffsetsPartition,
    isolation: Isolation,
) -> Result<Option<TimestampedOffset>, ResponseError> {
    check_current_epoch(partition, query.current_leader_epoch)?;
    if is_new_leader(partition) {
        return Err(ResponseError::OffsetNotAvailable);
    }
    let reader = partition.reader();
    reader.check_available().map_err(|error| errors::of_log(&error))?;
    let limit = Visible::of(reader).end(isolation);
    let bound = context.config.load().node.log.max_decompressed_batch_bytes;
    let found = match query.timestamp {
        LATEST => offset_with_epoch(reader, partition, limit.offset),
        EARLIEST => match partition.log_start_offset() {
            start if start < reader.start_offset() => {
                without_timestamp(start, remote_epochs::epoch_of(&context.node, partition, start))
            }
            start => offset_with_epoch(reader, partition, start),
        },
        EARLIEST_LOCAL => offset_with_epoch(reader, partition, partition.start_offset()),
        LATEST_TIERED => {
            let pointer = partition
                .remote_pointer()
                .filter(|it| it.end() > partition.log_start_offset());
            return Ok(pointer.and_then(|it| without_timestamp(it.end() - 1, Some(it.last_batch.epoch))));
        }
        EARLIEST_PENDING_UPLOAD => {
            let pending = partition
                .start_offset()
                .max(partition.remote_pointer().map_or(0, |it| it.end()));
            let exists = partition.remote_rules().is_enabled && pending < reader.end_offset();
            return Ok(offset_with_epoch(reader, partition, pending).filter(|_| exists));
        }
        MAX_TIMESTAMP => reader
            .max_timestamp_from(partition.start_offset(), limit, bound)
            .map_err(|error| errors::of_log(&error))?,
        timestamp if timestamp >= 0 => reader
            .offset_for_timestamp_from(partition.start_offset(), timestamp, limit, bound)
            .map_err(|error| errors::of_log(&error))?,
        _ => return Err(ResponseError::UnsupportedVersion),
    };
    if let Some(damage) = reader.damage() {
        // The unreadable records after the corruption may have later timestamps.
        let is_after = found.is_none_or(|found| found.offset >= damage.offset);
        if is_after || query.timestamp == MAX_TIMESTAMP {
            return Err(ResponseError::KafkaStorageError);
        }
    }
    Ok(found)
}

/// A result without a timestamp, with the epoch in which the record at `offset` was or will be written.
fn offset_with_epoch(reader: &LogReader, partition: &Partition, offset: i64) -> Option<TimestampedOffset> {
    let is_end = offset >= reader.end_offset();
    let epoch = if is_end {
        partition.leader_epoch()
    } else {
        reader.epoch_of(offset)
    };
    without_timestamp(offset, epoch.or_else(|| reader.latest_epoch()))
}

fn without_timestamp(offset: i64, epoch: Option<i32>) -> Option<TimestampedOffset> {
    Some(TimestampedOffset {
        timestamp: -1,
        offset,
        leader_epoch: epoch.unwrap_or(-1),
    })
}

#[cfg(test)]
mod tests;
