//! Carries out what the transaction coordinators of this node cannot do themselves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, WriteTxnMarkersResponse};
use storage::record_batch::Marker;
use weir_coordinator::codec::write_txn_markers::{self, Markers};
use weir_coordinator::coordinator::Orderer;
use weir_coordinator::transaction::{Order, Partitions, Shard};
use weir_network::peers::Lane;

use super::markers;
use super::remote::{self, Question};
use crate::api::{Context, init_producer_id};

/// So long it may take to learn whether a topic is gone.
const KNOWN_WITHIN: Duration = Duration::from_secs(2);

impl Context {
    /// Writes the markers of transactions that are decided, for as long as it is polled. Only the first call does anything.
    pub fn carry_out_orders(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        let (context, orders) = (Arc::downgrade(self), self.coordinators.transactions.take_orders());
        async move {
            let Some(mut orders) = orders else { return };
            while let Some((orderer, order)) = orders.recv().await
                && let Some(context) = context.upgrade()
            {
                tokio::spawn(async move { carry_out(&context, &orderer, order).await });
            }
        }
    }
}

async fn carry_out(context: &Context, orderer: &Orderer<Shard>, order: Order) {
    match order {
        Order::ProducerId { id } => {
            let new_id = init_producer_id::new_id(context).await;
            orderer.tell(|shard, now| shard.producer_id_came(&id, new_id, now));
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
                written = deliver(context, (marker, bumps_epoch), decided_ms, partitions).await;
            }
            orderer.tell(|shard, now| shard.markers_written(&id, &written, now));
        }
    }
}

/// Has each partition's leader write the marker. Returns the partitions that need it no more.
async fn deliver(
    context: &Context,
    (marker, bumps_epoch): (Marker, bool),
    decided_ms: i64,
    partitions: Partitions,
) -> Partitions {
    let mut by_leader: BTreeMap<Option<i32>, Partitions> = BTreeMap::new();
    for (topic, index) in partitions {
        let leader = remote::leader_of(context, &topic, index);
        by_leader.entry(leader).or_default().insert((topic, index));
    }
    let own_id = context.config.load().node_id;
    let delivered = by_leader.into_iter().map(|(leader, partitions)| async move {
        let markers = Markers {
            marker,
            bumps_epoch,
            decided_ms: Some(decided_ms),
            partitions,
        };
        match leader {
            None => gone(context, markers.partitions).await,
            Some(leader) if leader == own_id => {
                let results = markers::write(context, &markers).await;
                let results = markers.partitions.into_iter().zip(results);
                results
                    .filter(|(_, result)| is_done(*result))
                    .map(|(it, _)| it)
                    .collect()
            }
            Some(leader) => elsewhere(context, leader, &markers).await.unwrap_or_default(),
        }
    });
    join_all(delivered).await.into_iter().flatten().collect()
}

/// A partition that knows a later epoch of the producer has seen the end of this transaction.
fn is_done(result: Result<(), ResponseError>) -> bool {
    matches!(result, Ok(()) | Err(ResponseError::InvalidProducerEpoch))
}

async fn elsewhere(context: &Context, leader: i32, markers: &Markers) -> Option<Partitions> {
    let question = Question::new(ApiKey::WriteTxnMarkers, write_txn_markers::NEWEST, |frame| {
        write_txn_markers::encode_request(frame, markers);
    });
    let (topic, index) = markers.partitions.first()?;
    let answer = remote::ask_leader(context, (leader, Lane::Markers), (topic, *index), &question).await?;
    let mut answer: WriteTxnMarkersResponse = question.read(answer, write_txn_markers::NEWEST_OF_CODEC)?;
    let mut written = Partitions::new();
    for topic in answer.markers.pop()?.topics {
        let name: Arc<str> = topic.name.as_str().into();
        let done = topic.partitions.iter();
        let done = done.filter(|it| is_done(ResponseError::try_from_code(it.error_code).map_or(Ok(()), Err)));
        written.extend(done.map(|it| (name.clone(), it.partition_index)));
    }
    Some(written)
}

/// Those of the partitions that were deleted. The metadata here may be older than they are: it is brought up to date first.
async fn gone(context: &Context, mut partitions: Partitions) -> Partitions {
    let node = &context.node;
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
    let is_known =
        partitions.iter().any(is_missing) && tokio::time::timeout(KNOWN_WITHIN, up_to_date).await == Ok(Some(()));
    partitions.retain(|partition| is_known && is_missing(partition));
    partitions
}
