//! One marker for several partitions, and its form in WriteTxnMarkers.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::WriteTxnMarkersRequest;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::protocol::StrBytes;
use storage::record_batch::Marker;

use crate::transaction::{Partitions, by_topic};

/// The transaction version in which each marker bumps the producer epoch.
const TRANSACTION_V2: i8 = 2;
/// Weir's tagged field for the time of the commit or abort decision.
const DECISION_TIME_TAG: i32 = 10_005;

/// One marker, for several partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Markers {
    pub marker: Marker,
    /// Whether the transaction uses transaction version 2.
    pub bumps_epoch: bool,
    /// The time of the commit or abort decision, if sent. Used as the marker's timestamp.
    pub decided_ms: Option<i64>,
    pub partitions: Partitions,
}

impl Markers {
    pub fn from_request(request: WriteTxnMarkersRequest) -> Vec<Self> {
        request.markers.into_iter().map(Self::from_entry).collect()
    }

    fn from_entry(entry: WritableTxnMarker) -> Self {
        let decided = entry.unknown_tagged_fields.get(&DECISION_TIME_TAG);
        let partitions = entry.topics.iter().flat_map(|topic| {
            let name: Arc<str> = topic.name.as_str().into();
            topic.partition_indexes.iter().map(move |index| (name.clone(), *index))
        });
        Markers {
            marker: Marker {
                producer_id: entry.producer_id.0,
                producer_epoch: entry.producer_epoch,
                coordinator_epoch: entry.coordinator_epoch,
                commits: entry.transaction_result,
            },
            bumps_epoch: entry.transaction_version >= TRANSACTION_V2,
            decided_ms: decided.and_then(|field| Some(i64::from_be_bytes(*field.first_chunk()?))),
            partitions: partitions.collect(),
        }
    }

    pub(super) fn to_request(&self) -> WriteTxnMarkersRequest {
        let topics = by_topic(&self.partitions).into_iter().map(|(name, indexes)| {
            WritableTxnMarkerTopic::default()
                .with_name(StrBytes::from_string(name.to_string()).into())
                .with_partition_indexes(indexes)
        });
        let decided = self
            .decided_ms
            .map(|ms| (DECISION_TIME_TAG, Bytes::copy_from_slice(&ms.to_be_bytes())));
        let entry = WritableTxnMarker::default()
            .with_producer_id(self.marker.producer_id.into())
            .with_producer_epoch(self.marker.producer_epoch)
            .with_transaction_result(self.marker.commits)
            .with_topics(topics.collect())
            .with_coordinator_epoch(self.marker.coordinator_epoch)
            .with_transaction_version(if self.bumps_epoch { TRANSACTION_V2 } else { 0 })
            .with_unknown_tagged_fields(decided.into_iter().collect());
        WriteTxnMarkersRequest::default().with_markers(vec![entry])
    }
}
