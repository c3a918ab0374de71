//! Writes transaction markers to the partitions that this node leads.
//!
//! Invariant: a marker is acknowledged only after it is committed and, regardless of `write.caching`, synced on this node. The coordinator
//! then forgets the transaction, so a lost marker would never be written again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consensus::{AppendError, BatchEnd};
use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::WriteTxnMarkersResponse;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::protocol::StrBytes;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, is_internal_topic};
use node::{Commit, Committed, Located, TopicKey};

use super::Markers;
use super::code_of;
use crate::coordinator::Answer;
use crate::error_codes::{of_append, unless_deleted};
use crate::group::Response;
use crate::service::planted::ServiceBug;
use crate::service::sync::until_synced;
use crate::service::{Broker, timeout};

/// How long a marker may take to be committed and synced.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Error codes by topic and partition.
type PartitionErrorCodes = BTreeMap<Arc<str>, BTreeMap<i32, i16>>;

/// A marker that is appended, but not yet committed.
enum PendingMarker {
    Records(Commit, BatchEnd),
    /// Written through the group coordinator, which also commits or discards the pending offsets.
    Offsets(Answer),
    /// The partition is a cluster link's mirror and has no batch of the transaction. A marker would use up an offset
    /// that belongs to the source.
    Skipped,
}

/// Serves WriteTxnMarkers: appends the markers immediately, if `allowed`. The future returns the response, and whether it has an error.
pub fn write_txn_markers<B: Broker>(
    broker: &B,
    all: Vec<Markers>,
    allowed: Result<(), ResponseError>,
) -> impl Future<Output = (WriteTxnMarkersResponse, bool)> + use<B> {
    let written = join_all(all.iter().map(|markers| write(broker, markers, allowed)));
    async move {
        let (mut by_producer, mut failed) = (BTreeMap::<i64, PartitionErrorCodes>::new(), false);
        for (markers, results) in all.into_iter().zip(written.await) {
            for ((topic, index), result) in markers.partitions.into_iter().zip(results) {
                failed |= result.is_err();
                let codes = by_producer.entry(markers.marker.producer_id).or_default();
                codes.entry(topic).or_default().insert(index, code_of(&result, true));
            }
        }
        let results = by_producer.into_iter().map(producer_result).collect();
        (WriteTxnMarkersResponse::default().with_markers(results), failed)
    }
}

/// Appends a marker to each partition immediately, if `allowed`. The future returns the results in the same order.
pub(super) fn write<B: Broker>(
    broker: &B,
    markers: &Markers,
    allowed: Result<(), ResponseError>,
) -> impl Future<Output = Vec<Result<(), ResponseError>>> + use<B> {
    join_all(markers.partitions.iter().map(|(topic, index)| {
        let appended = allowed.and_then(|()| append(broker, markers, topic, *index));
        let expiry = broker.sleep(WRITE_TIMEOUT);
        async move {
            let written = timeout(expiry, await_marker(appended?)).await;
            written.unwrap_or(Err(ResponseError::RequestTimedOut))
        }
    }))
}

fn append(broker: &impl Broker, markers: &Markers, topic: &str, index: i32) -> Result<PendingMarker, ResponseError> {
    let (node, marker, bumps_epoch) = (broker.node(), markers.marker, markers.bumps_epoch);
    let decided_ms = markers.decided_ms.unwrap_or_else(|| node.clock().wall_ms());
    let locator = node.locator();
    let Located::Here(partition) = locator.find(TopicKey::Name(topic), index) else {
        return Err(ResponseError::UnknownTopicOrPartition);
    };
    if topic == CONSUMER_OFFSETS_TOPIC {
        let coordinator = broker.coordinators().groups.of_partition(index);
        let response = coordinator.and_then(|coordinator| {
            let written =
                coordinator.call(|shard, token, now| shard.write_marker(token, marker, bumps_epoch, decided_ms, now));
            written.ok()
        });
        return response
            .map(PendingMarker::Offsets)
            .ok_or(ResponseError::NotLeaderOrFollower);
    }
    if is_internal_topic(topic) {
        return Err(ResponseError::InvalidTopicException);
    }
    if partition.leader_epoch().is_some() && partition.lacks_replicas() {
        return Err(ResponseError::NotEnoughReplicas);
    }
    let prepared = broker.prepare_for_marker(partition);
    match prepared.and_then(|()| node.append_marker_of(partition, marker, bumps_epoch, decided_ms)) {
        Ok(appended) => Ok(PendingMarker::Records(
            Commit::new(partition.clone(), appended.end()),
            appended.end(),
        )),
        Err(AppendError::Linked(_)) if partition.leader_epoch().is_some() => Ok(PendingMarker::Skipped),
        Err(AppendError::Linked(_)) => Err(ResponseError::NotLeaderOrFollower),
        Err(error) => Err(unless_deleted(of_append(&error), node, partition.id.topic_id)),
    }
}

async fn await_marker(marker: PendingMarker) -> Result<(), ResponseError> {
    match marker {
        PendingMarker::Records(..) if ServiceBug::MarkerAcknowledgedBeforeCommit.is_planted() => Ok(()),
        PendingMarker::Records(commit, end) => {
            let partition = commit.partition().clone();
            match commit.done().await {
                Committed::Yes => until_synced(&partition, end).await,
                Committed::Never => Err(ResponseError::KafkaStorageError),
                Committed::Overwritten => Err(ResponseError::NotLeaderOrFollower),
                Committed::Unknown => Err(ResponseError::RequestTimedOut),
            }
        }
        PendingMarker::Skipped => Ok(()),
        PendingMarker::Offsets(response) => match response.await {
            Ok(Response::Marker(Err(ResponseError::NotCoordinator | ResponseError::CoordinatorLoadInProgress)))
            | Err(_) => Err(ResponseError::NotLeaderOrFollower),
            Ok(Response::Marker(result)) => result,
            Ok(other) => unreachable!("unexpected response to a marker: {other:?}"),
        },
    }
}

fn producer_result((producer_id, codes): (i64, PartitionErrorCodes)) -> WritableTxnMarkerResult {
    let topics = codes.into_iter().map(|(topic, codes)| {
        let partitions = codes.into_iter().map(|(index, code)| {
            WritableTxnMarkerPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(code)
        });
        WritableTxnMarkerTopicResult::default()
            .with_name(StrBytes::from_string(topic.to_string()).into())
            .with_partitions(partitions.collect())
    });
    WritableTxnMarkerResult::default()
        .with_producer_id(producer_id.into())
        .with_topics(topics.collect())
}
