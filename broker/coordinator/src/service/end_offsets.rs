//! Requests high watermarks from partition leaders, to compute the lag of groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ApiKey, ListOffsetsRequest, ListOffsetsResponse};
use kafka_protocol::protocol::StrBytes;
use storage::journal::GroupId as PartitionId;

use super::peer_request::leader_of;
use super::{Broker, PeerRequest, timeout};

const LIST_OFFSETS_VERSION: i16 = 6;
const LATEST_TIMESTAMP: i64 = -1;
/// Longer than a leader waits for uncommitted records, and shorter than the interval between samples.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Completes each lag sample with the high watermarks of partitions that other nodes lead, for as long as it is polled.
pub async fn measure_lag(broker: Arc<impl Broker>) {
    let coordinators = broker.coordinators();
    let mut samples = coordinators.incomplete_lag.subscribe();
    while samples.changed().await.is_ok() {
        let mut sample = samples.borrow_and_update().clone();
        let reported = ask_leaders(&*broker, &sample.led_elsewhere()).await;
        sample.complete(&reported, &coordinators.lag.load());
        coordinators.lag.store(Arc::new(sample));
    }
}

/// Sends one request to each leader. Omits the partitions for which there is no answer.
async fn ask_leaders(broker: &impl Broker, partitions: &[PartitionId]) -> BTreeMap<PartitionId, i64> {
    let image = Arc::clone(&broker.node().image());
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for id in partitions {
        if let Some(topic) = image.topic_by_id(id.topic_id)
            && let Some(leader) = leader_of(broker, &topic.name, id.partition)
            && leader != broker.node().meta().node_id
        {
            let topics = by_leader.entry(leader).or_default();
            topics.entry(&topic.name).or_default().push(id.partition);
        }
    }
    let mut calls = Vec::new();
    for (leader, topics) in by_leader {
        let request = request(topics);
        calls.push(async move {
            let response = timeout(broker.sleep(RESPONSE_TIMEOUT), broker.call(leader, &request)).await??;
            request.read::<ListOffsetsResponse>(response)
        });
    }
    let mut ends = BTreeMap::new();
    for answer in join_all(calls).await.into_iter().flatten().flat_map(|it| it.topics) {
        if let Some(topic) = image.topic(&answer.name) {
            let found = answer.partitions.iter().filter(|it| it.error_code == 0);
            ends.extend(found.map(|it| (PartitionId::new(topic.id, it.partition_index), it.offset)));
        }
    }
    ends
}

/// A request for the high watermarks of these partitions, by topic.
pub(super) fn request(topics: BTreeMap<&str, Vec<i32>>) -> PeerRequest {
    let query = |index| {
        ListOffsetsPartition::default()
            .with_partition_index(index)
            .with_timestamp(LATEST_TIMESTAMP)
    };
    let topics = topics.into_iter().map(|(name, partitions)| {
        ListOffsetsTopic::default()
            .with_name(StrBytes::from_string(name.to_owned()).into())
            .with_partitions(partitions.into_iter().map(query).collect())
    });
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(topics.collect());
    PeerRequest::of(ApiKey::ListOffsets, LIST_OFFSETS_VERSION, &request)
}
