//! Executes the orders of this node's transaction coordinators: delivers markers to the partitions' leaders, and gets producer ids.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, WriteTxnMarkersResponse};
use storage::record_batch::Marker;

use super::Markers;
use super::marker_writer;
use crate::coordinator::Orderer;
use crate::service::peer_request::{call_remote_leader, leader_of};
use crate::service::planted::ServiceBug;
use crate::service::{Broker, PeerRequest, timeout};
use crate::transaction::{Order, Partitions, Shard};

/// How long the metadata may take to catch up, to show whether a topic was deleted.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// Executes the transaction coordinators' orders for as long as it is polled. Only the first call has an effect.
pub fn run_orders<B: Broker>(broker: &Arc<B>) -> impl Future<Output = ()> + use<B> {
    let (broker, orders) = (Arc::downgrade(broker), broker.coordinators().transactions.take_orders());
    async move {
        let Some(mut orders) = orders else { return };
        while let Some((orderer, order)) = orders.recv().await
            && let Some(broker) = broker.upgrade()
        {
            let owned = broker.clone();
            broker.spawn(async move { execute(&*owned, &orderer, order).await });
        }
    }
}

async fn execute(broker: &impl Broker, orderer: &Orderer<Shard>, order: Order) {
    match order {
        Order::ProducerId { id } => {
            let new_id = broker.new_producer_id().await;
            orderer.complete(|shard, now| shard.on_producer_id(&id, new_id, now));
        }
        Order::Markers {
            id,
            producer,
            commits,
            bumps_epoch,
            decided_ms,
            partitions,
        } => {
            let mut written = Partitions::new();
            if let Some(coordinator_epoch) = orderer.epoch {
                let marker = Marker {
                    producer_id: producer.id,
                    producer_epoch: producer.epoch,
                    coordinator_epoch,
                    commits,
                };
                written = deliver(broker, (marker, bumps_epoch), decided_ms, partitions).await;
            }
            orderer.complete(|shard, now| shard.markers_written(&id, &written, now));
        }
    }
}

/// Sends the marker to each partition's leader. Returns the partitions that no longer need it.
async fn deliver(
    broker: &impl Broker,
    (marker, bumps_epoch): (Marker, bool),
    decided_ms: i64,
    partitions: Partitions,
) -> Partitions {
    let mut by_leader: BTreeMap<Option<i32>, Partitions> = BTreeMap::new();
    for (topic, index) in partitions {
        let leader = leader_of(broker, &topic, index);
        by_leader.entry(leader).or_default().insert((topic, index));
    }
    let own_id = broker.node().meta().node_id;
    let delivered = by_leader.into_iter().map(|(leader, partitions)| async move {
        let markers = Markers {
            marker,
            bumps_epoch,
            decided_ms: Some(decided_ms),
            partitions,
        };
        match leader {
            None => deleted_partitions(broker, markers.partitions).await,
            Some(leader) if leader == own_id => {
                let results = marker_writer::write(broker, &markers, Ok(())).await;
                let results = markers.partitions.into_iter().zip(results);
                results
                    .filter(|(_, result)| is_written_or_obsolete(*result))
                    .map(|(it, _)| it)
                    .collect()
            }
            Some(leader) => deliver_remotely(broker, leader, &markers).await.unwrap_or_default(),
        }
    });
    join_all(delivered).await.into_iter().flatten().collect()
}

/// Whether a partition no longer needs the marker. A partition with a newer producer epoch has already seen this
/// transaction end.
fn is_written_or_obsolete(result: Result<(), ResponseError>) -> bool {
    matches!(result, Ok(()) | Err(ResponseError::InvalidProducerEpoch))
}

async fn deliver_remotely(broker: &impl Broker, leader: i32, markers: &Markers) -> Option<Partitions> {
    /// The first version with the transaction version.
    const VERSION: i16 = 2;
    let request = PeerRequest::of(ApiKey::WriteTxnMarkers, VERSION, &markers.to_request());
    let (topic, index) = markers.partitions.first()?;
    let response = call_remote_leader(broker, leader, (topic, *index), &request).await?;
    let mut response: WriteTxnMarkersResponse = request.read(response)?;
    let mut written = Partitions::new();
    for topic in response.markers.pop()?.topics {
        let name: Arc<str> = topic.name.as_str().into();
        let result = |code| ResponseError::try_from_code(code).map_or(Ok(()), Err);
        let done = topic.partitions.iter();
        let done = done.filter(|it| {
            is_written_or_obsolete(result(it.error_code)) || ServiceBug::RemoteMarkerErrorIgnored.is_planted()
        });
        written.extend(done.map(|it| (name.clone(), it.partition_index)));
    }
    Some(written)
}

/// Returns the partitions that were deleted. First waits for the local metadata to catch up, because it may predate
/// them.
async fn deleted_partitions(broker: &impl Broker, mut partitions: Partitions) -> Partitions {
    let node = broker.node();
    let is_missing = |(topic, index): &(Arc<str>, i32)| {
        node.image()
            .topic(topic)
            .and_then(|topic| topic.partition(*index))
            .is_none()
    };
    let up_to_date = async {
        let metadata = node.metadata_partition();
        if let Some(readable) = metadata.readable() {
            readable.await.ok()?;
        }
        let committed = metadata.reader().high_watermark().offset;
        node.applied()
            .wait_for(|applied| *applied >= committed)
            .await
            .ok()
            .map(drop)
    };
    let is_known = partitions.iter().any(is_missing)
        && timeout(broker.sleep(METADATA_TIMEOUT), up_to_date).await == Some(Some(()));
    partitions.retain(|partition| is_known && is_missing(partition));
    partitions
}
