//! ListOffsets, versions 1 to 11.
//!
//! Special timestamps: −1 latest (the high watermark; the last stable offset for read_committed), −2 earliest, −3 the
//! record with the largest timestamp (KIP-734), −4 earliest local (KIP-405), −5 latest tiered, −6 earliest pending upload.
//! Of a topic that is not tiered, −4 is the log start and −5 and −6 answer offset −1 without an error, as Kafka does. Only lookups by
//! time and −3 wait for the remote store; unlike in Kafka, −3 covers both tiers. One that
//! is newer than the request's version: UNSUPPORTED_VERSION. A partition that is named twice: INVALID_REQUEST, once.
//!
//! What was answered with acks=1 is below the high watermark only when it is synced. Who asks for the end then is answered
//! after that, at most [`SYNC_TIMEOUT`] later, so that a client finds what it has written, as in Kafka with one replica. A new
//! leader that does not know by then what is committed says that no offset is available.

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
use weir_wire::codec_gaps::list_offsets;

use super::leader_epoch_check::{check_current_epoch, is_beginning};
use super::partition_lookup::{here, isolation_of};
use super::{Context, remote_epochs};
use remote::RemoteLookup;

/// From this version on the answer has the leader epoch.
const LEADER_EPOCH_FROM: i16 = 4;

/// Before this version clients do not know OFFSET_NOT_AVAILABLE.
const NOT_AVAILABLE_FROM: i16 = 5;

/// How long an answer waits for records that are written and not synced.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body = or_close!(list_offsets::decode(&request.body, request.header.api_version));
    let (beginning, unsynced) = (beginning(context, &body), unsynced(context, &body));
    // A look-up by time reads from the disk: not on the connection's task.
    let by_time = asked(&body).any(|(_, asked)| needs_reading(asked));
    let context = context.clone();
    if !by_time && beginning.is_empty() && unsynced.is_empty() {
        return respond(&request, &answer(&context, &request, &body).0);
    }
    Outcome::later(async move {
        let synced = async {
            for partition in beginning {
                let _ = partition.writable().await;
            }
            for (partition, end) in unsynced {
                // One that fails meanwhile is answered as it is.
                let _ = partition.committed(end).await;
            }
        };
        let _ = tokio::time::timeout(SYNC_TIMEOUT, synced).await;
        if !by_time {
            return respond(&request, &answer(&context, &request, &body).0);
        }
        let (reading, timeout_ms) = (context.clone(), body.timeout_ms);
        let work = tokio::task::spawn_blocking(move || (answer(&reading, &request, &body), request));
        let ((mut response, lookups), request) = match work.await {
            Ok(answered) => answered,
            Err(error) => return Outcome::Close(error.to_string().into()),
        };
        let results = remote::look_up_all(&context, &lookups, timeout_ms).await;
        for (lookup, found) in lookups.iter().zip(results) {
            let answer = &mut response.topics[lookup.place.0].partitions[lookup.place.1];
            *answer = partition_answer(answer.partition_index, found, request.header.api_version);
        }
        respond(&request, &response)
    })
}

fn respond(request: &Request, response: &ListOffsetsResponse) -> Outcome {
    let failed = response
        .topics
        .iter()
        .flat_map(|it| &it.partitions)
        .any(|it| it.error_code != 0);
    list_offsets::encode(&request.header, response)
        .map(|response| response.failed(failed))
        .into()
}

fn asked(request: &ListOffsetsRequest) -> impl Iterator<Item = (&str, &ListOffsetsPartition)> {
    request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|asked| (topic.name.as_str(), asked))
    })
}

/// The partitions that this node has only begun to lead: where they begin and end is not known yet.
fn beginning(context: &Context, request: &ListOffsetsRequest) -> Vec<Arc<Partition>> {
    let locator = context.node.locator();
    let partitions = asked(request).filter_map(|(topic, asked)| {
        let partition = locator.find(TopicKey::Name(topic), asked.partition_index).here()?;
        is_beginning(partition).then(|| partition.clone())
    });
    partitions.collect()
}

/// The partitions whose end is asked for and is not synced, each with its end.
fn unsynced(context: &Context, request: &ListOffsetsRequest) -> Vec<(Arc<Partition>, BatchEnd)> {
    let locator = context.node.locator();
    let of_end = asked(request).filter(|(_, asked)| asked.timestamp == LATEST || needs_reading(asked));
    let partitions = of_end.filter_map(|(topic, asked)| {
        let partition = locator.find(TopicKey::Name(topic), asked.partition_index).here()?;
        let end = partition.uncommitted_end()?;
        // Who follows has no answer to wait for.
        if partition.has_company() && partition.leader_epoch().is_none() {
            return None;
        }
        Some((Arc::as_ptr(partition), (partition.clone(), end)))
    });
    let partitions: HashMap<_, _> = partitions.collect();
    partitions.into_values().collect()
}

fn needs_reading(partition: &ListOffsetsPartition) -> bool {
    partition.timestamp >= 0 || partition.timestamp == MAX_TIMESTAMP
}

/// The response by the local logs, and the lookups that the remote store has yet to complete.
fn answer(context: &Context, request: &Request, body: &ListOffsetsRequest) -> (ListOffsetsResponse, Vec<RemoteLookup>) {
    let mut response = ListOffsetsResponse::default();
    let mut lookups = Vec::new();
    let repeated = repeated(body);
    let isolation = isolation_of(body.isolation_level);
    let mut refused = HashSet::new();
    for topic in &body.topics {
        let mut answers = ListOffsetsTopicResponse::default().with_name(topic.name.clone());
        let allowed = context.authorizer(request).topic(&topic.name);
        for asked in &topic.partitions {
            let key = (topic.name.as_str(), asked.partition_index);
            let found = match isolation {
                _ if allowed.is_err() => allowed.map(|()| None),
                None => Err(ResponseError::UnknownServerError),
                Some(isolation) if !repeated.contains(&key) => {
                    find(context, key, asked, isolation, request.header.api_version)
                }
                Some(_) if refused.insert(key) => Err(ResponseError::InvalidRequest),
                Some(_) => continue,
            };
            if let (Ok(local), Some(isolation), true) = (found, isolation, needs_reading(asked))
                && let Some(partition) = context.node.topics().partition(key.0, key.1)
                && partition.remote_pointer().is_some()
            {
                lookups.push(RemoteLookup {
                    place: (response.topics.len(), answers.partitions.len()),
                    limit: Visible::of(partition.reader()).end(isolation),
                    partition,
                    timestamp: asked.timestamp,
                    local,
                });
            }
            answers.partitions.push(partition_answer(
                asked.partition_index,
                found,
                request.header.api_version,
            ));
        }
        if !answers.partitions.is_empty() {
            response.topics.push(answers);
        }
    }
    (response, lookups)
}

/// The partitions that a request names more than once.
fn repeated(request: &ListOffsetsRequest) -> HashSet<(&str, i32)> {
    let keys = asked(request).map(|(topic, asked)| (topic, asked.partition_index));
    let mut seen = HashSet::new();
    keys.filter(|key| !seen.insert(*key)).collect()
}

fn find(
    context: &Context,
    (topic, partition): (&str, i32),
    asked: &ListOffsetsPartition,
    isolation: Isolation,
    version: i16,
) -> Result<Option<TimestampedOffset>, ResponseError> {
    if !is_supported(asked.timestamp, version) {
        return Err(ResponseError::UnsupportedVersion);
    }
    let (locator, topic) = (context.node.locator(), TopicKey::Name(topic));
    let partition = here(locator.find(topic, partition), topic)?;
    look_up(context, partition, asked, isolation).map_err(|error| match error {
        ResponseError::OffsetNotAvailable if version < NOT_AVAILABLE_FROM => ResponseError::LeaderNotAvailable,
        error => errors::unless_deleted(error, &context.node, partition.id.topic_id),
    })
}

/// Whether a request of this version may ask for this timestamp (Kafka: `ReplicaManager.timestampMinSupportedVersion`).
fn is_supported(timestamp: i64, version: i16) -> bool {
    let least = match timestamp {
        0.. | LATEST | EARLIEST => 1,
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        _ => return false,
    };
    version >= least
}

fn partition_answer(
    index: i32,
    found: Result<Option<TimestampedOffset>, ResponseError>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let answer = ListOffsetsPartitionResponse::default().with_partition_index(index);
    match found {
        Ok(Some(found)) => answer
            .with_timestamp(found.timestamp)
            .with_offset(found.offset)
            .with_leader_epoch(if version < LEADER_EPOCH_FROM {
                -1
            } else {
                found.leader_epoch
            }),
        none => answer
            .with_error_code(none.err().map_or(0, |error| error.code()))
            .with_timestamp(-1)
            .with_offset(-1)
            .with_leader_epoch(-1),
    }
}

fn look_up(
    context: &Context,
    partition: &Arc<Partition>,
    asked: &ListOffsetsPartition,
    isolation: Isolation,
) -> Result<Option<TimestampedOffset>, ResponseError> {
    check_current_epoch(partition, asked.current_leader_epoch)?;
    if is_beginning(partition) {
        return Err(ResponseError::OffsetNotAvailable);
    }
    let reader = partition.reader();
    reader.check_available().map_err(|error| errors::of_log(&error))?;
    let limit = Visible::of(reader).end(isolation);
    let bound = context.config.load().node.log.max_decompressed_batch_bytes;
    let found = match asked.timestamp {
        LATEST => at(reader, partition, limit.offset),
        EARLIEST => match partition.log_start_offset() {
            start if start < reader.start_offset() => {
                untimed(start, remote_epochs::epoch_of(&context.node, partition, start))
            }
            start => at(reader, partition, start),
        },
        EARLIEST_LOCAL => at(reader, partition, partition.start_offset()),
        LATEST_TIERED => {
            let pointer = partition
                .remote_pointer()
                .filter(|it| it.end() > partition.log_start_offset());
            return Ok(pointer.and_then(|it| untimed(it.end() - 1, Some(it.last_batch.epoch))));
        }
        EARLIEST_PENDING_UPLOAD => {
            let pending = partition
                .start_offset()
                .max(partition.remote_pointer().map_or(0, |it| it.end()));
            let exists = partition.remote_rules().is_enabled && pending < reader.end_offset();
            return Ok(at(reader, partition, pending).filter(|_| exists));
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
        // What lies behind the damage may be newer, and is not known.
        let is_behind = found.is_none_or(|found| found.offset >= damage.offset);
        if is_behind || asked.timestamp == MAX_TIMESTAMP {
            return Err(ResponseError::KafkaStorageError);
        }
    }
    Ok(found)
}

/// An end of the log; it has no timestamp. The epoch is the one in which the record there was written, or will be.
fn at(reader: &LogReader, partition: &Partition, offset: i64) -> Option<TimestampedOffset> {
    let is_end = offset >= reader.end_offset();
    let epoch = if is_end {
        partition.leader_epoch()
    } else {
        reader.epoch_of(offset)
    };
    untimed(offset, epoch.or_else(|| reader.latest_epoch()))
}

fn untimed(offset: i64, epoch: Option<i32>) -> Option<TimestampedOffset> {
    Some(TimestampedOffset {
        timestamp: -1,
        offset,
        leader_epoch: epoch.unwrap_or(-1),
    })
}

#[cfg(test)]
mod tests;
