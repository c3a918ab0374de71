//! Fetching from followers (KIP-392). If `replica.selector.class` enables it, the leader names a replica in the consumer's rack, and
//! that replica serves the records that it knows are committed.

use kafka_protocol::messages::FetchRequest;

use super::{Context, replica_id};
use node::{Node, Partition};

/// The first version with the consumer's rack.
const RACK_VERSION: i16 = 11;

/// Selects the replica that a consumer reads from.
#[derive(Debug, Default)]
pub(super) struct ReplicaSelector {
    /// Whether followers may serve this consumer.
    pub(super) allows_follower: bool,
    rack: Option<Box<str>>,
}

impl ReplicaSelector {
    pub(super) fn for_request(context: &Context, request: &FetchRequest, version: i16) -> Self {
        if version < RACK_VERSION || replica_id(request, version) >= 0 || !context.config.load().network.reads_in_rack {
            return ReplicaSelector::default();
        }
        let rack = Some(request.rack_id.as_str()).filter(|rack| !rack.is_empty());
        ReplicaSelector {
            allows_follower: true,
            rack: rack.map(Box::from),
        }
    }

    /// On the leader, returns a follower in the consumer's rack that was recently caught up.
    pub(super) fn select_follower(&self, node: &Node, partition: &Partition, offset: i64) -> Option<i32> {
        let rack = self.rack.as_deref().filter(|_| partition.may_be_replicated())?;
        let image = node.image();
        let is_in_rack = |id: &i32| {
            let broker = image.broker(*id).filter(|broker| !broker.fenced);
            broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
        };
        if is_in_rack(&node.meta().node_id) || is_about_to_expire(partition, offset) {
            return None;
        }
        let mut candidates = partition.full_followers(node.clock().monotonic_ms());
        candidates.retain(|id| is_in_rack(id) && !image.is_unlisted(partition.id, *id));
        // Spread the partitions over the candidates.
        candidates
            .get(partition.id.partition as usize % candidates.len().max(1))
            .copied()
    }
}

/// Whether `offset` is in the oldest segment, which followers may have deleted: retention runs per replica.
fn is_about_to_expire(partition: &Partition, offset: i64) -> bool {
    let segments = partition.reader().segments();
    segments.get(1).is_some_and(|second| offset < second.base_offset())
}
